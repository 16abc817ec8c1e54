"""The commands behind `scripts/test ci`, `scripts/test record` and the budget check of `scripts/lint`."""

import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path

from tests import tiers
from tests.selection import RECORDS, REPO, changes, core, costs, coverage_map, plan, probes, shards, sql_coverage
from tests.selection.affected import Affected
from tests.selection.costs import STORES, Costs


def collect() -> dict[str, set[str]]:
    """Return the marks of every test, in the order of the files."""
    with tempfile.NamedTemporaryFile() as file:
        command = [sys.executable, "-m", "pytest", "--collect-only", "-qq", f"--save-marks={file.name}"]
        done = subprocess.run(command, cwd=REPO, capture_output=True, text=True)
        if done.returncode != 0:
            sys.exit(f"{done.stdout[-5000:]}{done.stderr[-5000:]}\npytest could not collect the tests")
        return {test: set(marks) for test, marks in json.load(file).items()}


def select(args):
    history = changes.History(REPO)
    base, reason = (history.commit(args.base), "--base names it") if args.base else history.base()
    if args.base and not base:
        sys.exit(f"--base {args.base} is not a commit of this clone")
    rotation = None if args.tier == "affected" else history.rotation() if args.slice is None else args.slice
    marks, known = collect(), Costs.load()
    affected = Affected(coverage_map.load(), list({costs.split(test)[0] for test in marks}))
    changed = {path: (age, affected.tests(path)) for path, age in history.changed(base).items()}
    chosen = plan.build(plan.cases_of(marks, known, core.Core.load()), known, changed, rotation)
    print(f"{len(changed)} files changed after {base[:12] if base else 'no commit'}: {reason}.")
    print(*chosen.lines, sep="\n")
    if unknown := sorted(path for path, (_, tests) in changed.items() if not tests and (REPO / path).exists()):
        print("No test is known to cover:", *unknown)
    print(f"{chosen.total_s:7.1f} s {len(chosen.chosen):5} tests  in all")
    options = [*(["--base", base[:12]] if base else []), *([] if rotation is None else ["--slice", str(rotation)])]
    print("To repeat this selection: scripts/test", args.tier, *options)
    args.output.write_text(json.dumps({store: [c.id for c in chosen.chosen if c.store == store] for store in STORES}))


def check(_):
    definition, known = core.Core.load(), Costs.load()
    if problems := core.problems(definition, known):
        sys.exit("\n".join(problems))
    print(f"The core costs {sum(definition.costs(known).values()):.0f} s of {core.BUDGET_S} s.")


def instrument(_):
    RECORDS.mkdir(parents=True, exist_ok=True)
    probes.install(RECORDS)


def _choose_for_postgresql(marks: dict[str, set[str]], records) -> set[str]:
    """Save the list of tests that add coverage on PostgreSQL, and return all tests that run there."""
    possible = {test for test, its in marks.items() if not its & {"once", "long"}}
    candidates = {test for test in possible if tiers.repeats_on("postgresql", test)}
    always = {test for test in possible if tiers.always_repeats(test, marks[test])}
    listed = sql_coverage.updated(sql_coverage.load(), records, candidates, always)
    sql_coverage.FILE.write_text(sql_coverage.text(listed))
    return listed | always


def save(_):
    """Write the records of all recorded runs of this checkout into the checked-in files."""
    probes.uninstall()
    records = [json.loads(path.read_text()) for path in sorted(RECORDS.glob("*-tests-*.json"))]
    known = Costs.load()
    known.update(records)
    known.keep_only(marks := collect())
    known.keep_only(_choose_for_postgresql(marks, records), ["postgresql"])
    costs.FILE.write_text(costs.HEADER + known.text())
    cost_s = {record["file"]: shards.file_s(known, record["file"], ["sqlite"]) for record in records}
    coverage_map.FILE.write_text(coverage_map.text(coverage_map.updated(coverage_map.load(), records, cost_s)))
    print(f"Saved the costs and the coverage of {len(cost_s)} test files in tests/selection.")


def main():
    parser = argparse.ArgumentParser(prog="scripts/test")
    commands = parser.add_subparsers(dest="tier", required=True)
    for name in ("ci", "affected"):
        command = commands.add_parser(name)
        command.add_argument("--base", metavar="COMMIT", help="select tests for the changes after this commit")
        command.add_argument("--output", type=Path, required=True, help=argparse.SUPPRESS)
        if name == "ci":
            command.add_argument("--slice", metavar="N", type=int, help="use N instead of the number of commits")
        command.set_defaults(run=select)
    for function in (check, instrument, save):
        commands.add_parser(function.__name__).set_defaults(run=function)
    args = parser.parse_args()
    args.run(args)


if __name__ == "__main__":
    main()
