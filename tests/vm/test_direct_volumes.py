"""Tests a real guest that opens a volume of its own host. The tests share the server and the volume."""

import fcntl
import json
import os
import signal
import struct
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from nova0.host.disk import ownership
from nova0.host.virt.libvirt.library import execute_qmp
from nova0.host.volumes import connectors
from nova0.host.volumes.storage_daemon import StorageDaemon, running
from tests.descriptors import open_files
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_shared_storage import troubles
from tests.vm import writer as writers
from tests.vm.hosts import run
from tests.vm.test_operations import real  # noqa: F401 - This is a fixture.
from tests.vm.test_server_volumes import SUM, extend_and_use, written
from tests.vm.test_volume_faults import all_are_up, is_sound, with_volume
from tests.vm.test_volume_moves import cinder
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.timeout(1800)]
GUEST, DAEMON = "qemu-system", "qemu-storage"
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


@pytest.fixture(scope="module")
def cloud(real):  # noqa: F811
    body = {"host": "lab1", "binary": "cinder-volume"}
    wait_until(lambda: real.request("PUT", "/volume/v3/os-services/disable", body, "2.1").ok)
    key = {"name": "mine", "public_key": real.sql("SELECT public_key FROM keypair")[0][0]}
    real.request("POST", "/v2.1/os-keypairs", {"keypair": key})
    real.data = real.new_volume(name="data")
    real.server = with_volume(real, real.data)
    return real


@pytest.fixture(autouse=True)
def ends_without_health_issues(cloud):
    yield
    wait_until(lambda: not troubles(cloud), lambda: troubles(cloud), interval_s=0.5)


@pytest.fixture
def writer(cloud, request):
    """Let the guest write during the test, and then verify that it is on the direct path and has lost nothing."""
    wait_for_holder(cloud, GUEST)
    made = writers.Writer(cloud, cloud.server, f"w{abs(hash(request.node.name))}")
    yield made
    wait_for_holder(cloud, GUEST)
    made.goes_on()
    made.end()
    made.found_in(writers.disk_of(cloud, cloud.data))
    assert is_sound(cloud, cloud.data)
    wait_until(lambda: cloud.show(cloud.server)["status"] == "ACTIVE")


def holders(cloud):
    """Return the programs that have the volume's file open, by process ID."""
    disk, found = str(writers.disk_of(cloud, cloud.data)), {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if disk in open_files(process.name):
                found[int(process.name)] = "-".join((process / "comm").read_text().split("-")[:2])
    return found


def wait_for_holder(cloud, program):
    """Wait until only this program has the volume open, and no switch is in progress."""

    def is_settled():
        return list(holders(cloud).values()) == [program] and not list(cloud.host_dirs["lab2"].glob("*/*.paused"))

    wait_until(is_settled, lambda: holders(cloud), timeout_s=120, interval_s=0.2)


def restart_agent(cloud, **options):
    cloud.lab.kill_agents("lab2")
    with pytest.MonkeyPatch.context() as patch:
        for name, value in options.items():
            patch.setitem(cloud.lab.options, f"NOVA0_{name.upper()}", value)
        cloud.lab.nova0("lab2", "up", "--daemon", timeout_s=180)
    all_are_up(cloud)


def test_a_writing_guest_leaves_the_volumes_host_and_returns(cloud, writer):
    assert cloud.do(cloud.server, "os-migrateLive", LIVE)[HOST] == "lab1"
    wait_for_holder(cloud, DAEMON)
    writer.goes_on()
    assert cloud.do(cloud.server, "os-migrateLive", LIVE)[HOST] == "lab2"


def test_snapshots_and_incremental_backups_go_through_the_guest(cloud, writer, tmp_path):
    def back_up():
        return json.loads(cloud.nova0("backup", "--all", str(tmp_path / "backups"), "--json"))["read_bytes"]

    cloud.ssh("dd if=/dev/urandom of=/dev/vdb bs=1M seek=900 count=40 conv=fsync")
    early, state = writer.acknowledged(), cloud.host_dirs["lab2"] / f"volume-exports/{cloud.data}.direct"
    switched_at = state.stat().st_mtime_ns
    cloud.nova0("volume", "snapshot", "data", "early")
    cloud.nova0("volume", "create", "copy", "--snapshot", "early")
    cloud.nova0("export", "--volume", "copy", str(copy := tmp_path / "copy.qcow2"))
    cloud.nova0("volume", "rm", "copy", "--yes")
    assert writer.found_in(copy, early) < writer.acknowledged()
    assert back_up() > 40 << 20
    late = writer.acknowledged()
    assert back_up() < 40 << 20
    saved = tmp_path / "saved.qcow2"
    cloud.nova0("export", "one", str(saved), "--disk", "vdb", "--from", str(tmp_path / "backups"))
    writer.found_in(saved, late)
    assert state.stat().st_mtime_ns == switched_at
    [guest] = holders(cloud)
    assert not [name for name in open_files(guest) if "_passed" in name]


def test_the_volume_grows_and_the_guest_is_paused_and_suspended(cloud, writer):
    extend_and_use(cloud, "data", 2)
    for action in ("pause", "unpause", "suspend"):
        wait_for_holder(cloud, GUEST)
        cloud.do(cloud.server, action)
    cloud.do(cloud.server, "resume")


def test_a_paused_guest_stays_paused_through_a_migration(cloud, writer):
    cloud.do(cloud.server, "pause")
    for host in ("lab1", "lab2"):
        assert cloud.do(cloud.server, "os-migrateLive", LIVE)["status"] == "PAUSED"
        assert cloud.guests(host)[cloud.server]["power"] == 3
    cloud.do(cloud.server, "unpause")


@pytest.mark.long
def test_no_acknowledged_write_is_lost_in_kills_of_the_agent_the_relay_and_libvirtd(cloud, writer):
    def kill_relay():
        wait_for_holder(cloud, GUEST)
        [socket] = cloud.host_dirs["lab2"].glob("images/_nbd/*")
        created_at = socket.stat().st_mtime_ns
        writers.kill_connector(cloud, cloud.data)
        wait_until(lambda: socket.exists() and socket.stat().st_mtime_ns != created_at, timeout_s=120)

    def kill_libvirtd():
        for pid in run("ip", "netns", "pids", cloud.lab.hosts["lab2"].namespace).split():
            with suppress(OSError):
                if Path(f"/proc/{pid}/comm").read_text() == "libvirtd\n":
                    os.kill(int(pid), signal.SIGKILL)

    writers.through_kills(writer, 20, {kill_relay: 2, kill_libvirtd: 1, partial(restart_agent, cloud): 1})


@pytest.mark.long
@pytest.mark.parametrize("point", ["direct_left", "direct_opened"])
def test_a_guest_continues_after_the_agent_dies_in_a_switch(cloud, writer, point):
    restart_agent(cloud, crash_at=f"host.volume.{point}")
    agent, supervisor = cloud.lab.pid("lab2"), cloud.lab.lock_holder("lab2", "up")
    os.kill(supervisor, signal.SIGSTOP)
    writers.kill_connector(cloud, cloud.data)
    wait_until(lambda: "zombie" in Path(f"/proc/{agent}/status").read_text(), timeout_s=120)
    assert cloud.guests("lab2")[cloud.server]["power"] == 3
    os.kill(supervisor, signal.SIGKILL)
    cloud.lab.nova0("lab2", "up", "--daemon", timeout_s=180)
    all_are_up(cloud)


@pytest.mark.long
def test_the_option_returns_a_running_guest_to_the_relay(cloud, writer):
    restart_agent(cloud, volume_direct_access="false")
    wait_for_holder(cloud, DAEMON)
    writers.kill_daemon(cloud, cloud.data)
    writer.goes_on()
    restart_agent(cloud)


@pytest.mark.long
@pytest.mark.parametrize("bus", ["scsi", "sata", "ide"])
def test_a_disk_on_another_bus_is_switched_and_keeps_its_limits(cloud, bus, tmp_path):
    specs = {"name": bus, "consumer": "front-end", "write_bytes_sec": 262144}
    qos = cinder(cloud, "/qos-specs", {"qos_specs": specs})["qos_specs"]["id"]
    kind = cinder(cloud, "/types", {"volume_type": {"name": bus}})["volume_type"]["id"]
    cloud.request("GET", f"/volume/v3/qos-specs/{qos}/associate?vol_type_id={kind}")
    run("qemu-img", "create", "-f", "qcow2", blank := str(tmp_path / "blank.qcow2"), "8M")
    cloud.nova0("image", "add", blank, "--name", bus)
    [(image,)] = cloud.sql("SELECT id FROM image WHERE name = ?", bus)
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    change = {"op": "add", "path": "/hw_disk_bus", "value": bus}
    assert cloud.session.patch(f"{cloud.url}/image/v2/images/{image}", json=[change], headers=headers).ok
    mapping = {"source_type": "volume", "destination_type": "volume", "uuid": cloud.new_volume(volume_type=bus)}
    server = cloud.boot(name=bus, host="lab2", imageRef=image, block_device_mapping_v2=[mapping])
    with cloud.libvirt("lab2") as connection:
        domain = connection.lookupByUUIDString(server)

        def direct_disks():
            disks = [one["inserted"] for one in execute_qmp(domain, "query-block", {})]
            return [one for one in disks if one["node-name"].startswith("nova0-")]

        [disk] = wait_until(direct_disks, interval_s=0.5)
        assert domain.XMLDesc().count(f"bus='{bus}'") == 2
    assert (disk["drv"], disk["bps_wr"], disk["cache"]["direct"]) == ("qcow2", 262144, True)
    assert len(cloud.request("GET", f"/v2.1/servers/{server}/diagnostics").json()["disk_details"]) == 2
    cloud.do(server, "suspend")
    cloud.do(server, "forceDelete")


def test_the_relay_of_a_stopped_server_connects_again_and_raises_no_health_issue(cloud):
    wait_for_holder(cloud, GUEST)
    [monitor] = cloud.host_dirs["lab2"].glob(f"{connectors.FOLDER}/*.qmp")
    cloud.do(cloud.server, "os-stop")
    relay = StorageDaemon(monitor, running())
    try:
        wait_until(relay.probe_peers, "the relay still stands by", interval_s=0.5)
    finally:
        relay.let_go()
    assert not troubles(cloud)
    cloud.do(cloud.server, "os-start")
    wait_for_holder(cloud, GUEST)


def test_the_volume_is_closed_by_a_detach_and_opened_again_after_a_start(cloud):
    before = written(cloud)
    cloud.nova0("volume", "detach", "data")
    assert holders(cloud) == {}
    cloud.nova0("volume", "attach", "data", "one")
    assert list(holders(cloud).values()) == [GUEST]
    cloud.do(cloud.server, "reboot", {"type": "SOFT"})
    wait_for_holder(cloud, GUEST)
    assert cloud.ssh(SUM) == before
    checker.settle(cloud)


@pytest.mark.long
def test_no_flushed_write_is_lost_when_the_guest_and_the_pools_file_system_lose_power(cloud, tmp_path):
    """The ioctl stops ext4 without writing its journal or its cache, and the kill discards QEMU's cache."""
    cloud.nova0("volume", "detach", "data")
    directory, image = writers.disk_of(cloud, cloud.data).parent, str(tmp_path / "pool.ext4")
    run("mke2fs", "-q", "-t", "ext4", "-d", str(directory), image, "1G")
    inside = partial(run, "nsenter", "--mount", "--target", agent := str(cloud.lab.pid("lab2")))
    mounted = Path(f"/proc/{agent}/root{directory}")
    inside("mount", "-o", "loop", image, str(directory))
    try:
        cloud.nova0("volume", "attach", "data", "one")
        [(guest, program)] = holders(cloud).items()
        assert program == GUEST
        writer = writers.Writer(cloud, cloud.server, "cut", first=1 << 20)
        writer.goes_on(50)
        os.kill(guest, signal.SIGSTOP)
        with ownership.opened(mounted, os.O_DIRECTORY) as descriptor:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        os.kill(guest, signal.SIGKILL)
        wait_until(lambda: not holders(cloud))
        inside("umount", str(directory))
        inside("mount", "-o", "loop", image, str(directory))
        writer.found_in(mounted / "disk.qcow2")
    finally:
        inside("umount", "--lazy", str(directory))
