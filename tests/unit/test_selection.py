"""The selection of tests within a budget of recorded costs."""

import builtins
import subprocess

import pytest

from tests import tiers
from tests.selection import changes, core, coverage_map, plan, probes, shards, sql_coverage
from tests.selection.affected import Affected, mutant_tests
from tests.selection.costs import Costs

FILES = [f"tests/api/test_{number}.py" for number in range(40)]
COSTS = Costs("".join(f'[sqlite."{file}"]\nsetup = 1.9\ntest_a = [8, 20]\n' for file in FILES))
MARKS = {f"{file}::test_a[{case}]": marks for file in FILES for case, marks in ((1, set()), (2, {"full"}))}
CORE = core.Core({"sqlite": [FILES[0], f"{FILES[1]}::test_a"], "postgresql": []})


def selected(changed=None, rotation=0, marks=MARKS, budget_s=300):
    chosen = plan.build(plan.cases_of(marks, COSTS, CORE), COSTS, changed or {}, rotation, budget_s)
    return chosen, {(case.store, case.id) for case in chosen.chosen}


def test_a_plan_has_the_core_and_stays_within_its_budget():
    for rotation in range(40):
        chosen, tests = selected(rotation=rotation)
        assert {("sqlite", f"{file}::test_a[1]") for file in FILES[:2]} <= tests
        assert 300 - plan.MAX_PART_S - 5 < chosen.total_s <= 300


def test_the_slices_together_run_every_test_even_if_the_changes_use_up_the_budget():
    changed = {"nova0/a.py": (0, FILES[2:20])}
    ran = set().union(*(selected(changed, rotation)[1] for rotation in range(len(MARKS) * 2)))
    assert ran == {(store, test) for store in ("sqlite", "postgresql") for test in MARKS}


def test_the_best_tests_of_the_newest_change_come_first():
    chosen, _ = selected({"nova0/old.py": (20, [FILES[30]]), "nova0/new.py": (0, FILES[2:20])})
    reasons = [line.partition("tests  ")[2] for line in chosen.lines]
    assert reasons[:3] == ["the core", *(f"{file} covers nova0/new.py" for file in FILES[2:4])]
    assert not any("old.py" in line for line in reasons) and any("scripts/test affected" in one for one in chosen.lines)


def test_a_test_without_a_cost_always_runs_unless_it_needs_an_idle_machine():
    new = {f"{FILES[9]}::test_{mark}": {mark} for mark in ("plain", "full", "postgresql", "timing", "long")}
    tests = {
        (store, test.rpartition("_")[2]) for store, test in selected(marks=MARKS | new, budget_s=0)[1] if test in new
    }
    assert tests == {("sqlite", "plain"), ("sqlite", "full"), ("sqlite", "postgresql"), ("postgresql", "postgresql")}


def test_without_a_budget_all_tests_of_the_changes_run_and_no_others():
    tests = selected({"nova0/a.py": (0, FILES[1:30])}, rotation=None)[1]
    assert {test.partition("::")[0] for _, test in tests} == set(FILES[1:30])


def test_the_budget_check_names_the_most_expensive_tests_and_stale_entries():
    lines = core.problems(CORE, COSTS, budget_s=19)
    assert f"the core names {FILES[0]}, which does not exist" in lines
    assert any("the core costs 20 s, and its budget is 19 s" in line for line in lines)
    assert f"    8.0 s  {FILES[0]}::test_a on sqlite" in lines
    assert core.problems(core.Core.load(), Costs.load()) == []


def test_a_recording_replaces_only_the_costs_that_it_has_measured():
    costs = Costs(COSTS.text())
    tests = {f"{FILES[0]}::test_a[{case}]": ["gate", *times] for case, times in ((1, (2, 2)), (3, (0.2, 8)))}
    costs.update([{"store": "sqlite", "file": FILES[0], "setup": [1, 0], "tests": tests}])
    costs.keep_only([f"{file}::test_a[1]" for file in FILES[:2]])
    saved = Costs(costs.text())
    assert [(one.setup_s, one.tests) for one in saved.files.values()] == [
        (0.5, {"test_a": [3, 20, 0]}),
        (1.9, {"test_a": [8, 20, 0]}),
    ]


def test_each_recorded_case_counts_once_and_a_timing_case_counts_its_whole_duration():
    file, costs = "tests/api/test_a.py", Costs()
    marks = {f"{file}::test_a[untimed]": set(), f"{file}::test_a[timed]": {"timing"}, f"{file}::test_b": {"once"}}
    for store in ("sqlite", "postgresql"):
        ran = {test: its for test, its in marks.items() if tiers.is_selected(its, None, store)}
        tests = {test: [tiers.cost_level(its, store), 0, 40] for test, its in ran.items()}
        costs.update([{"store": store, "file": file, "setup": [0, 0], "tests": tests}])
    costs = Costs(costs.text())
    assert shards.file_s(costs, file, ["sqlite", "postgresql"]) == pytest.approx(2 * (10 + 40) + 10 + 0.2)
    cases = plan.cases_of(marks, costs, core.Core({"sqlite": [], "postgresql": []}))
    assert [(one.store, one.cost_s) for one in cases] == [("postgresql", 10), ("sqlite", 10), ("sqlite", 10)]


def test_the_lowest_of_repeated_records_counts():
    costs = Costs()
    records = [{"store": "sqlite", "file": FILES[0], "setup": [0, 0]}] * 3
    costs.update(
        [
            one | {"tests": {f"{FILES[0]}::test_a": ["gate", cpu, 0]}}
            for one, cpu in zip(records, (6, 2, 4), strict=True)
        ]
    )
    assert costs.test_s("sqlite", FILES[0], "test_a", "gate") == 1


def test_a_changed_helper_leaves_the_budget_to_an_older_change_of_the_product():
    _, tests = selected({"tests/conftest.py": (0, FILES[2:30]), "nova0/a.py": (5, FILES[30:31])}, budget_s=200)
    assert ("sqlite", f"{FILES[30]}::test_a[2]") in tests


def test_a_recording_does_not_change_the_costs_that_divide_the_shards(repository, tmp_path, monkeypatch):
    for name, value in {"REPO": tmp_path, "FILE": tmp_path / "costs"}.items():
        monkeypatch.setattr(f"tests.selection.costs.{name}", value)
    (tmp_path / "costs").write_text(COSTS.text())
    assert Costs.load_committed().text() == COSTS.text()
    repository("add", "costs")
    repository("commit", "-m", "costs")
    (tmp_path / "costs").write_text("")
    assert Costs.load_committed().text() == COSTS.text()


def test_shards_have_each_file_once_and_about_equal_costs():
    cost_s = {file: number + 1 for number, file in enumerate(FILES)}
    divided = shards.divide(cost_s, 6)
    totals = [sum(cost_s[file] for file in shard) for shard in divided]
    assert sorted(file for shard in divided for file in shard) == sorted(FILES) and max(totals) - min(totals) <= 6


def test_the_only_test_of_a_block_ranks_above_tests_that_repeat_each_other():
    blocks = {"common": {1, 2, 3, 4}, "same": {1, 2, 3, 4}, "rare": {9}}
    assert coverage_map.ranked(blocks, dict.fromkeys(blocks, 1)) == ["common", "rare", "same"]
    covering = {"nova0/a.py": ["tests/unit/cli/test_up.py"]}
    assert coverage_map.parse(coverage_map.text(covering)) == covering


def test_each_kind_of_changed_file_selects_tests():
    files = ["tests/unit/test_tiers.py", "tests/baremetal/test_nodes.py", "tests/ui/test_screens.py"]
    affected = Affected({"nova0/x/known.py": files[:1]}, files)
    assert (
        affected.tests("nova0/x/known.py") == affected.tests("nova0/x/new.py") == affected.tests(files[0]) == files[:1]
    )
    assert affected.tests("tests/baremetal/simulated.py") == affected.tests("tests/baremetal/conftest.py") == files[1:2]
    assert affected.tests("nova0/webui/page/main.js") == files[2:]
    assert all(set(tests) <= set(affected.tests(source)) for source, tests in mutant_tests().items())


@pytest.fixture
def repository(tmp_path):
    def git(*words):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *words]
        return subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, text=True).stdout.strip()

    git("init", "--initial-branch=main")
    for name in "abc":
        (tmp_path / name).write_text(name)
        git("add", name)
        git("commit", "-m", name)
    return git


def test_changes_count_from_the_last_landing_or_else_from_the_recent_commits(repository, tmp_path):
    history = changes.History(tmp_path)
    assert (history.changed(history.base()[0]), history.rotation()) == ({"c": 0, "b": 1}, 3)
    repository("update-ref", "refs/remotes/origin/main", "HEAD~")
    (tmp_path / "untracked").touch()
    assert history.changed(history.base()[0]) == {"c": 0, "untracked": 0}


@pytest.mark.parametrize(("depth", "changed"), [(1, {}), (2, {"c": 0})])
def test_a_shallow_clone_uses_the_commits_that_it_has(repository, tmp_path, depth, changed):
    repository("clone", f"--depth={depth}", tmp_path.as_uri(), "clone")
    history = changes.History(tmp_path / "clone")
    assert history.changed(history.base()[0]) == changed
    assert history.rotation() == int(repository("rev-parse", "HEAD")[:7], 16)


def test_a_tree_without_git_has_no_changes(tmp_path):
    history = changes.History(tmp_path)
    assert (history.base()[0], history.changed(None), history.rotation()) == (None, {}, 0)


def test_probes_mark_the_blocks_that_ran():
    source = '"""Doc."""\nfrom __future__ import annotations\ndef f(x):\n "Doc."\n if x:\n  return 1\n return 2\n'
    lines, names = [], {"_probes": bytearray(3)}
    had_probes = hasattr(builtins, "_probes")
    exec(probes.instrumented(source, "sample.py", lambda line: lines.append(line) or len(lines) - 1), names)
    if not had_probes:
        del builtins._probes
    assert (names["f"](0), names["f"].__doc__, names["__doc__"]) == (2, "Doc.", "Doc.")
    assert sorted(line for line, ran in zip(lines, names["_probes"], strict=True) if ran) == [5, 7]


def test_postgresql_gets_the_cheapest_tests_of_each_statement_and_those_that_are_required():
    sent = {"slow": [1, 2, 3], "quick": [1, 2], "rare": [3], "concurrent": [4], "same": [4], "marked": [5], "few": [5]}
    tests = {test: ["gate", 60 if test == "slow" else 1, 0] for test in sent}
    record = {"store": "sqlite", "tests": tests, "statements": sent, "required": ["concurrent"]}
    listed = sql_coverage.updated({"slow", "unrecorded", "deleted"}, [record], {*sent, "unrecorded"}, {"marked"})
    assert listed == {"quick", "rare", "concurrent", "unrecorded"}


def test_a_probe_tells_statements_apart_but_not_the_lengths_of_their_lists():
    names = {"_probes": (slots := bytearray(probes.SIZE))}
    had_probes = hasattr(builtins, "_probes")
    exec(probes.instrumented("def execute_sql(sql): pass", "db/backends/sqlite.py", lambda _: 0), names)
    if not had_probes:
        del builtins._probes
    for sql in ("SELECT a WHERE b IN (?)", "SELECT a WHERE b IN (?, ?)", "SELECT c"):
        names["execute_sql"](sql)
    assert slots.count(1, probes.MAX_PROBES) == 2
