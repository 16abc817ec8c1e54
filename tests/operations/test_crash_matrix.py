"""Every operation, forth and on its way back: the controller is killed after each commit and each answer, the host
before, within and after each call. tests/simulation/crashes.py draws from it for whole processes."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace

import pytest

from nova0.controller.conductor import kinds
from nova0.objects.errors import DriverError
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS, Case, ready_for
from tests.operations.world import CONTROLLER, HOSTS, World
from tests.tiers import sample
from tests.waiting import wait_until

MATRIX = [(name, way) for name in CASES for way in ("forth", "back")[: 1 + bool(CASES[name].fails_at)]]
IN_GATE = ("boot", "delete", "migrate", "live", "attach")
VICTIMS = {  # by moment: whether it is the controller, and whether it is back at once or only after the operation
    "commit": [(True, True)],
    "before": [(False, False)],
    "within": [(False, True), (False, False)],
    "after": [(True, True), (False, True), (False, False)],
}


def awaits_its_host(world: World, kind: str, state: str, step: str, server: str) -> bool:
    """Its user does not wait for that: the server is gone, or shows ERROR."""
    if kind == "live_migrate":
        return world.sql("SELECT vm_state FROM instance WHERE uuid = ?", server) == [("error",)]
    return step in ("settle", "await_host")


def run(
    world: World,
    case: Case,
    back: bool,
    at: tuple[tuple[str, str], int] | None = None,
    controller: bool = True,
    returns: bool = True,
) -> list[tuple[str, str]]:
    """Once, with a kill `at` (a point, how often it was passed before). The points that it came to."""
    server, points, failed = ready_for(world, case), [], []

    def on_point(moment: str, what: str, host: str) -> None:
        if back and not failed:
            if (moment, what) == ("after", case.fails_at):
                failed.append(host)
                raise DriverError(f"{host}: it fails, having done it")
            return
        points.append((moment, what))
        if at == (points[-1], points.count(points[-1]) - 1):
            world.crash(CONTROLLER if controller else host, returns)

    wait_until(lambda: not world.machines[CONTROLLER].engine._pool, "the last commit of what came before")
    world.on_point = on_point
    asked = case.ask(world, server)
    # The volumes of a server snapshot wait for their host until host_timeout, as in the volumes' own matrix.
    volume_waits = "SELECT 1 FROM operation WHERE state = 'running' AND data LIKE '%silent_since%'"
    may_wait = not returns and case.kind in ("create_snapshot", "restore_snapshot")
    wait_until(
        lambda: (
            all(awaits_its_host(world, *one) for one in world.unfinished()) or (may_wait and world.sql(volume_waits))
        ),
        world.unfinished,
        timeout_s=world.timeout_s,
    )
    world.stop_watching()
    world.heal()
    checker.settle(world)
    state, error = world.outcome(asked)
    if not back and returns and (controller or case.outlives_hosts):
        assert state == "done", error
    if state == "done":
        assert world.show(asked.server)["status"] == case.ends
    elif back and case.kind != "rebuild":
        assert world.show(asked.server)["status"] == (CASES[case.after[-1]].ends if case.after else "ACTIVE"), error
    world.clear()
    return points


@pytest.mark.once
@pytest.mark.covers("S030", "S216", "S273", "S295")
@pytest.mark.parametrize(("name", "way"), sample(MATRIX, gate=[(name, way) for name, way in MATRIX if name in IN_GATE]))
def test_no_crash_loses_doubles_or_strands_a_server(world, option, name, way):
    if name == "resize":  # on its own host: "migrate" goes to another
        world.only("lab1")
    if (name, way) != ("restore-snapshot", "forth"):
        crash_everywhere(world, option, name, way)
        return
    world.only("lab1")
    for host in ("lab1", "lab2"):  # The restore calls each host once, so all runs of a series need the same layout.
        with volumes_only_on(world, host):
            crash_everywhere(world, option, name, way)


@contextmanager
def volumes_only_on(world, host):
    def set_other_pools(action):
        for other in set(HOSTS) - {host}:
            body = {"host": other, "binary": "cinder-volume"}
            assert world.request("PUT", f"/volume/v3/os-services/{action}", body).ok

    set_other_pools("disable")
    try:
        yield
    finally:
        set_other_pools("enable")


def crash_everywhere(world, option, name, way, fails_at=None):
    for setting in OPTIONS.items():
        option(*setting)
    case = replace(CASES[name], fails_at=fails_at or CASES[name].fails_at)
    # Background work can add a commit to a run, so only the points that two runs share count.
    first, second = (run(world, case, way == "back") for _ in range(2))
    points = [point for number, point in enumerate(first) if first[:number].count(point) < second.count(point)]
    assert points
    for number, point in enumerate(points):
        before = points[:number].count(point)
        for controller, returns in VICTIMS[point[0]]:
            print(f"kill at {point} {before}, controller: {controller}, back at once: {returns}")
            runs = (run(world, case, way == "back", (point, before), controller, returns) for _ in range(3))
            assert any(passed.count(point) > before for passed in runs)  # a debt may be paid in the background


def test_every_operation_has_a_case():
    """`extend_volume` follows a volume's operation, and is crashed with it in test_online_extend.py.
    `recover` and `restore_backup` have no API request, and are crashed in test_disk_restore.py and test_replace.py.
    `save_volumes` and `restore_plan_backup` need a backup plan, and are crashed in test_backup_plans.py.
    The operations on cells need several clouds, and are crashed in api/test_cell_crashes.py."""
    assert {
        "extend_volume",
        "recover",
        "restore_backup",
        "save_volumes",
        "restore_plan_backup",
        "cell_boot",
        "cell_move",
        *(case.kind for case in CASES.values()),
    } == {name for name, kind in kinds.known().items() if kind.subject_kind == "server"}
