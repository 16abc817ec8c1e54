"""Terraform fails on any status that it does not expect, so each call may show only the statuses of OpenStack."""

import pytest

from tests.operations import test_volume_crash_matrix as volumes
from tests.operations.cases import CASES, OPTIONS, ready_for
from tests.operations.test_volume_backups import nothing_stays  # noqa: F401 - This fixture deletes the backups.

pytestmark = [pytest.mark.full, pytest.mark.once]
OF_SERVERS = {
    "boot": "BUILD ACTIVE",
    "delete": "ACTIVE",
    "stop": "ACTIVE SHUTOFF",
    "start": "SHUTOFF ACTIVE",
    "pause": "ACTIVE PAUSED",
    "unpause": "PAUSED ACTIVE",
    "reboot": "REBOOT ACTIVE",
    "hard-reboot": "HARD_REBOOT ACTIVE",
    "suspend": "ACTIVE SUSPENDED",
    "resume": "SUSPENDED ACTIVE",
    "rebuild": "REBUILD ACTIVE",
    "evacuate": "REBUILD ACTIVE",
    "rescue": "ACTIVE RESCUE",
    "unrescue": "RESCUE ACTIVE",
    "password": "PASSWORD ACTIVE",
    "shelve": "ACTIVE SHELVED",
    "offload": "SHELVED SHELVED_OFFLOADED",
    "unshelve": "SHELVED_OFFLOADED ACTIVE",
    "resize": "RESIZE VERIFY_RESIZE",
    "migrate": "RESIZE VERIFY_RESIZE",
    "confirm": "VERIFY_RESIZE ACTIVE",
    "revert": "REVERT_RESIZE ACTIVE",
    "live": "MIGRATING ACTIVE",
    **dict.fromkeys(("snapshot", "backup", "attach", "detach", "attach-volume", "detach-volume"), "ACTIVE"),
}
VOLUME_REQUESTS = {name: case[0] for name, case in volumes.CASES.items()} | {
    "clone": lambda ids: ("POST", "/volumes", {"volume": {"source_volid": ids["volume"]}}),
    "backup": lambda ids: ("POST", "/backups", {"backup": {"volume_id": ids["volume"]}}),
    "from-backup": lambda ids: ("POST", "/volumes", {"volume": {"backup_id": ids["backup"]}}),
    "restore": lambda ids: ("POST", "/backups/{backup}/restore", {"restore": {}}),
}
OF_VOLUMES = {  # Each has the statuses other than `available` of all volumes, snapshots and backups.
    **dict.fromkeys(("create", "from-snapshot", "clone"), "volumes:creating"),
    "from-image": "volumes:creating volumes:downloading",
    "from-backup": "volumes:creating backups:restoring",
    "restore": "volumes:restoring-backup backups:restoring",
    "backup": "volumes:backing-up backups:creating",
    "delete": "volumes:deleting snapshots:deleting",
    "extend": "volumes:extending",
    "revert": "volumes:reverting snapshots:restoring",
    "reimage": "volumes:downloading",
    "upload": "volumes:uploading",
    "snapshot": "snapshots:creating",
    "delete-snapshot": "snapshots:deleting",
}


def watched(world, monkeypatch, request, read):
    """Return the distinct values that `read` yields before each step of a request's operations, and at their end."""
    seen = []
    monkeypatch.setattr(world.machines[volumes.CONTROLLER].context, "instead_of_step", lambda _: seen.extend(read()))
    request()
    world.wait_idle()
    return list(dict.fromkeys([*seen, *read()]))


def statuses(world, root, kind):
    return [one["status"] for one in world.request("GET", f"{root}/{kind}/detail").json()[kind]]


@pytest.mark.parametrize("name", OF_SERVERS)
def test_a_server_shows_the_statuses_of_nova(world, option, monkeypatch, name):
    for key, value in OPTIONS.items():
        option(key, value)
    server = ready_for(world, case := CASES[name])
    seen = watched(world, monkeypatch, lambda: case.ask(world, server), lambda: statuses(world, "/v2.1", "servers"))
    assert seen == OF_SERVERS[name].split()


@pytest.mark.parametrize("name", VOLUME_REQUESTS)
def test_a_volume_shows_the_statuses_of_cinder(world, monkeypatch, name):
    def send(name):
        method, path, body = VOLUME_REQUESTS[name](ids)
        return volumes.ask(world, method, path.format(**ids), body)

    def read():
        for kind in ("volumes", "snapshots", "backups"):
            yield from (f"{kind}:{one}" for one in statuses(world, "/volume/v3", kind) if one != "available")

    ids = {"image": world.image, "volume": world.new_volume()}
    for kind in ("snapshot", "backup"):
        ids[kind] = send(kind).json()[kind]["id"]
        world.wait_idle()
    assert watched(world, monkeypatch, lambda: send(name), read) == OF_VOLUMES[name].split()
