"""Reads and writes costs.toml, which says how many seconds each test adds to a run on two CPUs."""

import json
import math
import tomllib
from dataclasses import dataclass, field

from tests.selection import HERE, REPO
from tests.selection.changes import History

FILE = HERE / "costs.toml"
HEADER = """\
# `scripts/test record` writes this file. Each test has costs in seconds: that of the cases that the core may run, that
# of its other cases, and that of its `timing` cases if it has any. `setup` is the cost of the file's shared fixtures.
"""
STORES = ("postgresql", "sqlite")
LEVELS = ("gate", "full", "timing")
CPUS, WORKERS = 2, 4
IMPORT_S = 0.1  # Every worker imports every selected file.
NEW_TEST_S = 0.5  # The budget reserves this much for each case of a test that has no cost.
POSTGRESQL_FACTOR = 2.0  # This converts the cost on SQLite for a test that was not recorded on PostgreSQL.


def seconds(cpu_s, elapsed_s, level="full"):
    """Return the cost of a measurement. A test occupies the CPUs or one worker, and a timing test runs alone."""
    return max(cpu_s / CPUS, elapsed_s / (1 if level == "timing" else WORKERS))


def split(test_id):
    """Return the file of a test ID, and the name of its function without the parameters."""
    file, _, name = test_id.partition("::")
    return file, name.partition("[")[0]


@dataclass
class FileCosts:
    setup_s: float = 0
    tests: dict[str, list[float]] = field(default_factory=dict)  # Each list has one cost for each of LEVELS.


class Costs:
    def __init__(self, text=""):
        """Parse a text in the format of costs.toml."""
        self.files: dict[tuple[str, str], FileCosts] = {}
        for store, files in tomllib.loads(text).items():
            for file, tests in files.items():
                setup_s = tests.pop("setup", 0)
                self.files[store, file] = FileCosts(setup_s, {name: [*cost, 0][:3] for name, cost in tests.items()})

    @classmethod
    def load(cls):
        return cls(FILE.read_text())

    @classmethod
    def load_committed(cls):
        """Return the costs of the current commit, which stay the same while the shards are recorded one by one."""
        return cls(History(REPO).committed_text(FILE) or FILE.read_text())

    def recorded(self, store, file) -> FileCosts:
        return self.files.get((store, file), FileCosts())

    def has(self, store, file, name) -> bool:
        return name in self.recorded(store, file).tests

    def setup_s(self, store, file) -> float:
        if store != "sqlite" and (store, file) not in self.files:
            return IMPORT_S + POSTGRESQL_FACTOR * self.recorded("sqlite", file).setup_s
        return IMPORT_S + self.recorded(store, file).setup_s

    def test_s(self, store, file, name, level) -> float | None:
        """Return the cost of all cases of a test at one level, or None if it has none."""
        if self.has(store, file, name):
            return self.files[store, file].tests[name][LEVELS.index(level)] or None
        on_sqlite = store != "sqlite" and self.test_s("sqlite", file, name, level)
        return POSTGRESQL_FACTOR * on_sqlite if on_sqlite else None

    def update(self, records):
        """Replace the costs of the tests in these records of the recorder, and keep all others."""
        setups, cases, totals = {}, {}, {}
        for record in records:
            key = record["store"], record["file"]
            setups[key] = max(setups.get(key, 0), seconds(*record["setup"]))
            for test_id, (level, *times) in record["tests"].items():
                case = key, test_id, level  # If several records have a case, the least disturbed one counts.
                cases[case] = min(cases.get(case, math.inf), seconds(*times, level))
        for (key, test_id, level), cost in cases.items():
            test = key, split(test_id)[1], LEVELS.index(level)
            totals[test] = totals.get(test, 0) + cost
        for key, cost in setups.items():
            self.files.setdefault(key, FileCosts()).setup_s = round(cost, 1)
        for (key, name, level), cost in totals.items():
            self.files[key].tests.setdefault(name, [0, 0, 0])[level] = max(round(cost, 2), 0.01)

    def keep_only(self, test_ids, stores=STORES):
        """Forget the tests that no longer run on these stores."""
        existing = {split(test_id) for test_id in test_ids}
        for file, known in ((file, known) for (store, file), known in self.files.items() if store in stores):
            known.tests = {name: cost for name, cost in known.tests.items() if (file, name) in existing}

    def text(self):
        lines = []
        for (store, file), known in sorted(self.files.items()):
            if known.tests:
                lines += ["", f'[{store}."{file}"]', *([f"setup = {known.setup_s}"] if known.setup_s else [])]
            for name, cost in sorted(known.tests.items()):
                key = name if name.isascii() and name.isidentifier() else json.dumps(name)
                lines.append(f"{key} = {cost if cost[2] else cost[:2]}")
        return "\n".join([*lines, ""])
