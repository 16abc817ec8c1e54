"""Real processes: the controller's certificates, and what `down`, `leave` and `destroy` do to volumes."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

import pytest

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.host.volumes import connectors, storage_daemon
from tests.unit.cli.test_up import Box
from tests.unit.volumes.storage_lab import does


@pytest.fixture
def boxes():
    """A controller whose host has no pool, and a host with one outside its state."""
    folder = Path(tempfile.mkdtemp(prefix="nova0-"))
    first, second = Box(folder / "one", "one"), Box(folder / "two", "two")
    first.environment["NOVA0_VOLUME_BACKENDS"] = ""
    second.environment["NOVA0_VOLUME_BACKENDS"] = f"disk:file:{second.folder}"
    try:
        first.up()
        second.run("join", "-", "--fake", "--daemon", "--host", "two", typed=first.run("token").stdout.split()[-1])
        yield first, second
    finally:
        second.away()
        first.away()
        shutil.rmtree(folder)


@pytest.mark.long
@pytest.mark.covers("S004")
def test_a_volume_is_served_through_down_and_lost_only_by_a_leave_that_says_so(boxes):
    first, second = boxes
    before = set(storage_daemon.running())
    admin = Cloud(clouds.own(first.state, f"http://127.0.0.1:{first.port}", "nova0-admin"))
    admin.sign_in()
    first.wait(lambda: admin.get("block-storage", "/scheduler-stats/get_pools")["pools"])
    first.run("launch", "tiny", "web", "--host", "one", OS_CLOUD="nova0-admin")
    volume_id = admin.post("block-storage", "/volumes", {"volume": {"size": 1}})["volume"]["id"]

    def comes_to(status):
        first.wait(lambda: admin.get("block-storage", f"/volumes/{volume_id}")["volume"]["status"] == status)

    comes_to("available")
    (server,) = admin.get("compute", "/servers")["servers"]
    admin.post(
        "compute", f"/servers/{server['id']}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume_id}}
    )
    comes_to("in-use")
    (socket,) = (first.state / connectors.SOCKETS).iterdir()
    does(socket, "write -P 1 0 1M")

    assert "only copy of 1 volume" in second.run("leave", "--yes", code=1).stderr
    assert "volumes in use are still served" in second.run("down").stdout
    does(socket, "read -P 1 0 1M")
    del second.environment["NOVA0_VOLUME_BACKENDS"]
    assert "removed: 1 volume of the pool disk" in second.run("leave", "--yes", "--purge", "--delete-volumes").stdout
    assert [path.name for path in second.folder.iterdir()] == ["home"]
    comes_to("error")
    first.run("destroy", "--purge", "--yes")
    assert not first.state.exists() and not set(storage_daemon.running()) - before
