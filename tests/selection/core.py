"""The core: the fixed set of tests that `scripts/test` runs, and the check of its budget."""

import re
import tomllib
from fnmatch import fnmatch

from tests.selection import HERE, REPO
from tests.selection.costs import STORES, Costs, split

BUDGET_S = 600  # Starting the workers and waiting for the last file take the rest of 12 minutes.


def security_tests() -> set[str]:
    """Return the tests that guard against a known attack."""
    texts = [path.read_text() for path in (REPO / "tests/threats.md", *REPO.glob("scripts/reproduce.d/*.py"))]
    return {f"tests/{name}" for text in texts for name in re.findall(r'[`"](?:tests/)?([\w/]+\.py::[\w:]+)', text)}


class Core:
    """Says which tests are in the core. Their cases that are marked `full`, `timing` or `long` are still left out."""

    def __init__(self, entries):
        """Take the entries of each store. An entry is a pattern of files, or the ID of a test without parameters."""
        self._patterns = {store: [one for one in entries[store] if "::" not in one] for store in STORES}
        self._tests = {store: {} for store in STORES}
        for store in STORES:
            for file, name in (split(one) for one in entries[store] if "::" in one):
                self._tests[store].setdefault(file, set()).add(name)
        self._whole = {}

    @classmethod
    def load(cls):
        listed = tomllib.loads((HERE / "core.toml").read_text())
        listed["sqlite"] += security_tests()
        return cls(listed)

    def _has_whole_file(self, store, file):
        if (store, file) not in self._whole:
            self._whole[store, file] = any(fnmatch(file, one) for one in self._patterns[store])
        return self._whole[store, file]

    def uses(self, store, file) -> bool:
        return file in self._tests[store] or self._has_whole_file(store, file)

    def contains(self, store, file, name) -> bool:
        return name in self._tests[store].get(file, ()) or self._has_whole_file(store, file)

    def costs(self, costs: Costs) -> dict[tuple[str, str, str], float]:
        """Return the recorded cost of each test and each file's setup, by store, file and name."""
        found = {}
        for (store, file), known in costs.files.items():
            tests = {name: cost[0] for name, cost in known.tests.items() if self.contains(store, file, name)}
            if any(tests.values()):
                tests["(setup)"] = costs.setup_s(store, file)
                found |= {(store, file, name): cost for name, cost in tests.items()}
        return found

    def stale_entries(self) -> list[str]:
        """Return the entries that name no existing file or test, so that a rename cannot shrink the core."""
        files = {str(path.relative_to(REPO)) for path in REPO.glob("tests/**/test_*.py")}
        patterns = {one for store in STORES for one in self._patterns[store]}
        stale = [one for one in patterns if not any(fnmatch(file, one) for file in files)]
        for file, names in (one for store in STORES for one in self._tests[store].items()):
            text = (REPO / file).read_text() if file in files else ""
            stale += [f"{file}::{name}" for name in names if f"def {name.rpartition('::')[2]}(" not in text]
        return sorted(stale)


def problems(core: Core, costs: Costs, budget_s=BUDGET_S) -> list[str]:
    """Return the lines that explain why the core is not acceptable, or an empty list."""
    lines = [f"the core names {entry}, which does not exist" for entry in core.stale_entries()]
    each = core.costs(costs)
    if (total := sum(each.values())) > budget_s:
        lines.append(f"the core costs {total:.0f} s, and its budget is {budget_s} s. Its most expensive tests are:")
        for (store, file, name), cost in sorted(each.items(), key=lambda item: -item[1])[:15]:
            lines.append(f"  {cost:5.1f} s  {file}::{name} on {store}")
        lines.append("Make tests cheaper, mark them `full`, or remove them from tests/selection/core.toml.")
    return lines
