"""The scheduled tests of a remote repository stay within its budget, and reach everything in time."""

import random
from itertools import count
from types import SimpleNamespace

import pytest

from nova0.objects.backup import Extent
from nova0.objects.backup_copy import Outcome
from nova0.objects.backup_plan import Access, Order, Report, Rotation, Settings
from nova0.processes.backups import plan_test
from nova0.processes.backups.download_budget import DAY_S, Budget
from nova0.repository.directory import Directory
from nova0.repository.manifest import Blob
from nova0.repository.repository import BLOCK_BYTES, Repository, block_name
from tests.unit.cli.test_backup_repository import KEY

SHAPES = {"one large": [900], "many small": [60] * 15, "mixed": [500, 200, 50, 50, 10], "none": []}


@pytest.mark.parametrize("interval_days", [1, 7, 30])
@pytest.mark.parametrize("shape", SHAPES)
def test_a_year_of_tests_keeps_every_month_within_the_budget_and_reaches_everything(shape, interval_days):
    rng, rotation, history = random.Random(0), Rotation(), []
    blocks = [f"{rng.getrandbits(256):064x}" for _ in range(1000)]
    unused = iter(blocks[1:])
    servers = {f"server{n}": {next(unused) for _ in range(size)} for n, size in enumerate(SHAPES[shape])}
    read_at, booted_at = dict.fromkeys(blocks, 0), dict.fromkeys(servers, 0)
    for day in range(0, 365, interval_days):
        budget = Budget(rotation, 1000, interval_days, now := (20_000 + day) * DAY_S, lambda _: 1, repeats=False)
        chosen = budget.servers(servers, (), {blocks[0]})
        read = {blocks[0]}.union(*(servers[id] for id in chosen))
        read.update(budget.blocks(blocks, read, len(read)))
        rotation.downloads.append((now, len(read)))
        rotation.booted |= dict.fromkeys(chosen, now)
        history.append((day, len(read)))
        read_at, booted_at = read_at | dict.fromkeys(read, day), booted_at | dict.fromkeys(chosen, day)
        assert sum(size for at, size in history if day - at < 30) <= 1000 + 30 // interval_days
        assert day - min(booted_at.values(), default=day) <= 150 and day - min(read_at.values()) <= 210


@pytest.fixture
def plan(tmp_path, monkeypatch):
    """A repository of 24 blocks, with three servers that share two of their four blocks."""

    def boot(_client, repository, _state, _progress, _backup, id):
        made.booted.append(id)
        list(repository.extents(disks[id]))
        return Outcome("failed" if id in made.broken else "passed", "so it is")

    def test(day, scope="due"):
        clock.time, made.booted, made.reads = lambda: (20_000 + day) * DAY_S, [], []
        access = Access(destination="s3://bucket", repository_id="")
        order = Order(
            kind="test",
            state_dir=str(tmp_path),
            config_files=[],
            access=access,
            settings=Settings(),
            known_backups=[],
            trusts_clock=True,
            test_scope=scope,
            rotation=made.report.rotation,
            failed=sorted(made.broken) * bool(made.report.faults),
        )
        (job := Repository(repository.path, KEY)).manifest = lambda _: manifest
        list(plan_test.PlanTest(None, job, order, SimpleNamespace(stage=lambda *_: None), report := Report()).run())
        made.report = report
        return report

    def read(self, name, *more, real=Directory.read):
        made.reads += [name] * name.startswith("blocks/")
        return real(self, name, *more)

    (tmp_path / "run").mkdir()
    repository, rng, numbers = Repository.create(tmp_path / "bucket", "cluster", KEY), random.Random(0), count()
    ids = [repository.write(BLOCK_BYTES, [Extent(0, 1 << 17, rng.randbytes(1 << 17))]).blocks[0] for _ in range(24)]
    disks = {
        name: Blob(4 * BLOCK_BYTES, dict(enumerate([*ids[:2], ids[2 + next(numbers)], ids[2 + next(numbers)]])))
        for name in "abc"
    }
    manifest = SimpleNamespace(
        controller=Blob(0, {}),
        servers={name: SimpleNamespace(disks={"vda": blob}) for name, blob in disks.items()},
        volumes_of=lambda _: {},
        items=lambda: [SimpleNamespace(kind="server", id=name, name=name) for name in disks],
        block_ids=lambda: set(ids),
        blobs=lambda: [("everything", Blob(0, dict(enumerate(ids))))],
    )
    repository.storage.write("backups/000001-20270101T000000Z.sealed", b"")
    made = SimpleNamespace(test=test, report=Report(), broken=set(), ids=ids, path=repository.path, reads=[])
    monkeypatch.setattr(plan_test, "time", clock := SimpleNamespace())
    monkeypatch.setattr(plan_test, "boot_test", boot)
    monkeypatch.setattr(plan_test, "_open_database", lambda *_: None)
    monkeypatch.setattr("nova0.processes.backups.metering.MIN_FREE_BYTES", 0)
    monkeypatch.setattr(Directory, "read", read)
    return made


def test_a_test_reads_each_block_once_and_boots_the_servers_in_turn(plan):
    report = plan.test(0)
    assert (plan.booted, report.skipped, len(plan.reads), len(set(plan.reads))) == (["a", "b"], ["c"], 6, 6)
    assert "read 6 of the 24 blocks" in report.summary and "1 left for later" in report.summary
    assert plan.test(7).passed == ["c"] and len(plan.reads) == len(set(plan.reads)) <= 6
    assert plan.test(8, "full").passed == ["a", "b", "c"] and set(plan.reads) == set(map(block_name, plan.ids))


def test_after_a_failure_only_that_is_repeated_until_the_next_test_is_due(plan):
    plan.broken = {"b"}
    assert list(plan.test(0).faults) == ["b"]
    assert list(plan.test(1).faults) == plan.booted == ["b"] and len(plan.reads) == 4
    assert plan.test(7) and plan.booted == ["b", "c"]


def test_a_missing_block_is_found_at_once_and_a_damaged_one_in_its_turn(plan):
    (plan.path / block_name(plan.ids[23])).unlink()
    (plan.path / block_name(plan.ids[22])).write_bytes(b"flipped")
    assert "of 24 blocks are missing or damaged" in plan.test(0).errors[0]
    assert ["2 of 24 blocks" in plan.test(day).errors[0] for day in range(7, 57, 7)][-1]
