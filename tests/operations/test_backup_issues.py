"""Each failure of a plan for the whole cloud is a health issue of its own, and ends only when it is refuted."""

import pytest

from nova0.controller.backups import health, jobs, plans
from nova0.controller.backups.tables import JobRow, PlanRow
from nova0.objects.backup_plan import Report, Settings, Unproven


@pytest.fixture
def finish(world):
    """Return a function that ends a job on a given day, and returns the titles of the issues by key."""
    columns = {"destination": "/nas", "repository_id": "r", "is_encrypted": False, "sealed_access": ""}
    plan = world.store.write(lambda: PlanRow.create(settings=Settings(), **columns))

    def finish(kind, report, day=0):
        row = {"plan_id": plan.id, "kind": kind, "cause": "request", "started_at": plan.created_at + day * jobs.DAY_S}
        world.store.write(lambda: jobs.finish(JobRow.create(**row), report))
        return {one.key: one.title for one in health.issues(world.services)}

    yield finish
    world.store.write(lambda: plans.remove(plan.id))


def test_a_backup_that_saves_nothing_is_a_new_issue_and_resolves_no_other(finish):
    (partial := Report(summary="saved", backup="1")).fail("a", "server app was not saved", "not saved: server app")
    first = finish("backup", partial)
    assert first == {"backup a": "Backup failed: server app was not saved (plan for /nas)"}
    for _ in range(jobs.MAX_HISTORY + 2):
        found = finish("backup", Report(errors=["/nas has no repository"]))
        assert found == first | {"backup aborted": "Backup failed: nothing was saved (plan for /nas)"}
    assert finish("backup", partial) == first
    assert finish("backup", Report(summary="saved", backup="2")) == {}


def test_a_server_without_a_pass_for_two_intervals_is_an_issue_unless_its_test_is_optional(world, finish):
    def not_tested(day):
        return list(finish("test", Report(summary="read", unproven={server: Unproven(detail="no capacity")}), day))

    def set_property(value):
        return world.request("POST", f"/v2.1/servers/{server}/metadata", {"metadata": {"nova0:boot_test": value}})

    issue = [f"unproven {(server := world.boot())}"]
    assert [not_tested(day) for day in (0, 1, 7, 14)] == [[], [], [], issue]
    assert list(finish("test", Report(errors=["/nas is gone"]), 15)) == ["test aborted", *issue]
    assert finish("test", Report(summary="read", passed=[server]), 16) == {}
    assert not_tested(17) == issue, "it passed before"
    (failed := Report(summary="read")).fail(server, "server web does not start", "it does not start")
    assert list(finish("test", failed, 18)) == not_tested(19) == [f"test {server}"]
    assert [set_property(value).status_code for value in ("never", "optional")] == [400, 200]
    assert not_tested(40) == []
