"""A volume's own operations: the controller is killed after each commit and each answer, the volume's host before,
within and after each call. Each ends as if nothing had happened, and leaves nothing behind."""

from __future__ import annotations

import pytest

from nova0.controller.hosts import retry
from nova0.controller.volume.operations import base
from nova0.host.volumes import volumes as host_volumes
from tests.operations import checker
from tests.operations.test_crash_matrix import VICTIMS
from tests.operations.world import CONTROLLER, HOSTS
from tests.tiers import sample
from tests.waiting import wait_until

ONE = ("available", 1, 1)  # a volume's status, size and number of snapshots; each case begins with such a one
CASES = {  # method, path and body, of the ids that there are; and the volumes afterwards
    "create": (lambda ids: ("POST", "/volumes", {"volume": {"size": 2}}), [ONE, ("available", 2, 0)]),
    "from-image": (
        lambda ids: ("POST", "/volumes", {"volume": {"size": 2, "imageRef": ids["image"]}}), [ONE, ("available", 2, 0)]
    ),
    "from-snapshot": (
        lambda ids: ("POST", "/volumes", {"volume": {"snapshot_id": ids["snapshot"]}}), [("available", 1, 0), ONE]
    ),
    "delete": (lambda ids: ("DELETE", "/volumes/{volume}?cascade=true", None), []),
    "extend": (lambda ids: action("os-extend", new_size=2), [("available", 2, 1)]),
    "revert": (lambda ids: action("revert", snapshot_id=ids["snapshot"]), [ONE]),
    "reimage": (lambda ids: action("os-reimage", image_id=ids["image"]), [ONE]),
    "upload": (lambda ids: action("os-volume_upload_image", image_name="uploaded"), [ONE]),
    "snapshot": (lambda ids: ("POST", "/snapshots", {"snapshot": {"volume_id": ids["volume"]}}), [("available", 1, 2)]),
    "delete-snapshot": (lambda ids: ("DELETE", "/snapshots/{snapshot}", None), [("available", 1, 0)]),
}  # fmt: skip


def action(name, **body):
    return "POST", "/volumes/{volume}/action", {name: body}


def ask(world, method, path, body):
    headers = {"OpenStack-API-Version": "volume 3.71"}
    answer = world.session.request(method, f"{world.url}/volume/v3{path}", json=body, headers=headers, timeout=90)
    assert answer.status_code == 202, answer.text
    return answer


def run(world, name, at=None, controller=True, returns=True):
    """Once, with a kill `at` (a point, how often it was passed before). The points that it came to."""
    ids, points = {"image": world.image, "volume": world.new_volume()}, []
    ids["snapshot"] = ask(world, *CASES["snapshot"][0](ids)).json()["snapshot"]["id"]
    world.wait_idle()
    wait_until(lambda: not world.machines[CONTROLLER].engine._pool, "the last commit of what came before")

    def on_point(moment, what, host):
        points.append((moment, what))
        if at == (points[-1], points.count(points[-1]) - 1):
            world.crash(CONTROLLER if controller else host, returns)

    world.on_point = on_point
    method, path, body = CASES[name][0](ids)
    request_id = ask(world, method, path.format(**ids), body).headers["X-OpenStack-Request-Id"]
    waits = "SELECT 1 FROM operation WHERE request_id = ? AND (data LIKE '%silent_since%' OR step = 'await_host')"
    wait_until(lambda: not world.unfinished() or (not returns and world.sql(waits, request_id)), world.unfinished)
    world.stop_watching()
    world.heal()
    checker.settle(world)
    assert set(world.sql("SELECT state, error FROM operation WHERE request_id = ?", request_id)) == {("done", None)}

    taken = world.sql("SELECT volume_id, id FROM volume_snapshot WHERE status = 'available'")
    rows = world.sql("SELECT id, host, status, size_gb FROM volume")
    stored = {(id, host): (size_gb, {one for of, one in taken if of == id}) for id, host, _, size_gb in rows}
    pools = {host: world.machines[host].volumes.drivers["fake"].volumes for host in HOSTS}
    assert stored == {(id, host): (one.size_gb, one.snapshots) for host in HOSTS for id, one in pools[host].items()}
    assert sorted((status, size, len(stored[id, host][1])) for id, host, status, size in rows) == CASES[name][1]
    assert not [copy for folder in world.host_dirs.values() for copy in folder.glob(f"{host_volumes.COPIES}/*")]
    uploaded = world.sql("SELECT id FROM image WHERE name = 'uploaded' AND deleted_at IS NULL")
    assert len(uploaded) == (name == "upload")
    for (image,) in uploaded:
        assert world.request("DELETE", f"/image/v2/images/{image}").ok
    world.clear()
    return points


@pytest.mark.once
@pytest.mark.covers("S034")
@pytest.mark.parametrize("name", sample(CASES, gate=["create", "delete", "snapshot"]))
def test_no_crash_loses_doubles_or_strands_a_volume(world, monkeypatch, name):
    for policy in (retry.VOLUME_STEP, retry.DELETION):
        monkeypatch.setattr(policy, "pause_s", 0.02)
    monkeypatch.setattr(base, "ASK_S", 0.1)
    monkeypatch.setattr(host_volumes, "crash_point", world._within)
    points = run(world, name)
    assert points
    for number, point in enumerate(points):
        before = points[:number].count(point)
        for controller, returns in VICTIMS[point[0]]:
            print(f"kill at {point} {before}, controller: {controller}, back at once: {returns}")
            assert run(world, name, (point, before), controller, returns).count(point) > before
