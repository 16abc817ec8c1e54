"""Real guests on two hosts with volumes in a real Ceph, which lab1 manages and their own QEMU reaches."""

from __future__ import annotations

import base64
import json
import os
import re
import signal

import libvirt
import pytest

from tests import ceph
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.skipif(not ceph.is_installed(), reason="no Ceph"), pytest.mark.full]
FORGET = "echo 3 > /proc/sys/vm/drop_caches"
THERE = "while [ ! -b /dev/vdb ]; do usleep 100000; done"
SUM = f"{THERE}; {FORGET}; head -c 4194304 /dev/vdb | md5sum"
WRITE = "head -c 4194304 /dev/urandom > /dev/shm/noise; dd if=/dev/shm/noise of=/dev/vdb bs=1M conv=fsync 2> /dev/null"
PUT = "put() { printf '%-511s\\n' \"$1\" | dd of=/dev/vdb bs=512 seek=$((16384 + $2)) conv=fsync 2> /dev/null; }"
COUNT = f"{PUT}; n=0; while n=$((n + 1)); put $n $n; do echo wrote $n > /dev/ttyS0; done"
COUNTED = f"{FORGET}; dd if=/dev/vdb bs=512 skip=16385 count=20000 2> /dev/null | tr -d ' \\000'"


@pytest.fixture(scope="module")
def cloud(switch, capability_cache, tiny_image):
    cluster = ceph.Cluster(cephx=True, host="10.77.0.1", inside=("ip", "netns", "exec", switch.namespace))
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    try:
        lab.backends = {"lab1": f"ceph:rbd:{cluster.pool('volumes')}", "lab2": ""}
        lab.options["NOVA0_SERVER_METRICS_INTERVAL"] = "2"
        lab.start()
        with lab.first.inside():
            made = RealCloud(lab)
            made.ceph = cluster
            specs = {"extra_specs": {"nova0:root_on_volume": "true"}}
            made.request("POST", "/v2.1/flavors/small/os-extra_specs", specs)
            yield made
    finally:
        lab.end()
        cluster.remove()


@pytest.fixture(autouse=True)
def _leaves_nothing(cloud):
    yield
    print(*re.findall(".* WARNING .*", (cloud.controller_dir / "log/controller.log").read_text()), sep="\n")
    cloud.clear()
    checker.settle(cloud)
    assert not keys(cloud) and not any(secrets(cloud, host) for host in cloud.host_dirs)


def launch(cloud, name, image="tiny"):
    """Its id, and that of its root volume."""
    server = json.loads(cloud.nova0("launch", image, name, "--flavor", "small", "--json"))["id"]
    return server, cloud.show(server)["os-extended-volumes:volumes_attached"][0]["id"]


def keys(cloud):
    """Those of exports, by user."""
    listed = json.loads(cloud.ceph.run("ceph", "auth", "ls", "-f", "json"))["auth_dump"]
    return {one["entity"]: one["key"] for one in listed if "nova0" in one["entity"]}


def secrets(cloud, host):
    with cloud.libvirt(host) as connection:
        return connection.listSecrets()


def counting(cloud, server, name):
    """Starts a writer in that guest; returns what reads its last acknowledged number from a host's console log."""
    cloud.ssh(f"cat > /tmp/count <<'END'\n{COUNT}\nEND\nsetsid sh /tmp/count > /dev/null 2>&1 < /dev/null & :", name)

    def acknowledged(host):
        log = (cloud.host_dirs[host] / "instances" / server / "console.log").read_text(errors="replace")
        return int(["0", *re.findall(r"wrote (\d+)\s", log)][-1])

    return acknowledged


@pytest.mark.covers("S094")
def test_a_guest_with_its_root_in_ceph_writes_and_sees_it_grow_and_no_disk_has_its_key(cloud):
    server, root = launch(cloud, "one")
    assert cloud.ssh(f"echo precious > /root/data; sync; {FORGET}; cat /root/data") == "precious"
    cloud.nova0("volume", "extend", root, "2")
    cloud.wait_idle()
    assert cloud.ssh("cat /sys/block/vda/size") == str(2 << 21)
    host, [key] = cloud.show(server)[HOST], keys(cloud).values()
    folder = cloud.host_dirs[host]
    with cloud.libvirt(host) as connection, pytest.raises(libvirt.libvirtError, match="private"):
        connection.listAllSecrets()[0].value()
    assert not cloud.connectors(host) and not list(folder.rglob("master-key.aes"))
    for path in (*(folder / "libvirt").rglob("*"), *folder.glob("log/*"), *folder.glob("instances-records/*")):
        content = path.read_bytes() if path.is_file() else b""
        assert key.encode() not in content and base64.b64decode(key) not in content, path


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_an_encrypted_volume_is_measured_grows_and_returns_to_its_snapshot(cloud):
    def written_bytes(volume):
        lines = cloud.nova0("metrics", "--servers").splitlines()
        return sum(
            float(one.split()[-1]) for one in lines if "volume_disk_written_bytes_total{" in one and volume in one
        )

    kind = cloud.request("POST", "/volume/v3/types", {"volume_type": {"name": "sealed"}}).json()["volume_type"]["id"]
    luks = {"encryption": {"provider": "luks", "control_location": "front-end"}}
    assert cloud.request("POST", f"/volume/v3/types/{kind}/encryption", luks).ok
    (_, root), data = launch(cloud, "one"), cloud.new_volume(name="data", volume_type="sealed")
    cloud.nova0("volume", "attach", "data", "one")
    first = cloud.ssh(f"{THERE}; {WRITE}; cp /dev/shm/noise /root; sync; md5sum < /dev/shm/noise")
    wait_until(lambda: min(map(written_bytes, (root, data))) >= 4 << 20, timeout_s=120, interval_s=1)
    cloud.nova0("volume", "snapshot", "data", "first")
    cloud.nova0("volume", "extend", "data", "2")
    cloud.wait_idle()
    assert cloud.ssh(f"{WRITE}; cat /sys/block/vdb/size") == str(2 << 21)
    cloud.nova0("volume", "detach", "data")
    cloud.nova0("volume", "revert", "data", "--yes")
    cloud.nova0("volume", "attach", "data", "one")
    assert cloud.ssh(SUM) == first


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_the_life_of_a_volume(cloud):
    (one, _), (two, _) = launch(cloud, "one"), launch(cloud, "two")
    cloud.nova0("volume", "create", "data", "1")
    cloud.nova0("volume", "attach", "data", "one")
    first = cloud.ssh(f"{THERE}; {WRITE}; md5sum < /dev/shm/noise")
    cloud.nova0("volume", "snapshot", "data", "first")
    second = cloud.ssh(f"{WRITE}; md5sum < /dev/shm/noise")
    cloud.nova0("volume", "create", "clone", "1", "--volume", "data")
    cloud.nova0("volume", "detach", "data")
    assert len(keys(cloud)) == sum(len(secrets(cloud, host)) for host in cloud.host_dirs) == 2
    cloud.nova0("volume", "revert", "data", "--yes")
    cloud.nova0("volume", "attach", "data", "two")
    cloud.nova0("volume", "attach", "clone", "one")
    assert (cloud.ssh(SUM, "two"), cloud.ssh(SUM)) == (first, second) and first != second
    cloud.do(two, "forceDelete")

    cloud.ssh("echo precious > /root/data")  # not synced: its agent does that
    image = cloud.act(one, "createImage", {"name": "backed"}).body["image_id"]
    cloud.wait_idle()
    three, copy = launch(cloud, "three", image)
    assert cloud.volume(copy)["snapshot_id"] and cloud.ssh("cat /root/data", "three") == "precious"
    cloud.do(three, "forceDelete")

    for action, body in (("reboot", {"type": "HARD"}), ("suspend", None), ("resume", None)):
        kill_libvirtd(cloud, cloud.show(one)[HOST])
        cloud.do(one, action, body)
    assert cloud.ssh(SUM) == second
    for actions in (["os-stop", "os-start"], ["migrate", "revertResize"], ["rescue", "unrescue"]):
        for action in actions:
            cloud.do(one, action)
        assert cloud.ssh(f"{SUM}; cat /root/data") == f"{second}\nprecious", actions
    checker.settle(cloud)


def kill_libvirtd(cloud, host):
    """It is started again, without its secrets."""
    pid = int((cloud.host_dirs[host] / "libvirt/libvirtd.pid").read_text())
    os.kill(pid, signal.SIGKILL)

    def is_back():
        try:
            return secrets(cloud, host) == []
        except (libvirt.libvirtError, StopIteration):
            return False

    wait_until(is_back, interval_s=0.3)


@pytest.mark.long
@pytest.mark.covers("S004")
def test_a_writer_loses_nothing_by_live_migrations_and_writes_no_more_once_it_is_evacuated(cloud):
    server, _ = launch(cloud, "busy")
    cloud.nova0("volume", "create", "log", "1")
    cloud.nova0("volume", "attach", "log", "busy")
    cloud.ssh(f"{THERE}; sync", "busy")
    acknowledged, moves = counting(cloud, server, "busy"), 0
    while not moves or cloud.show(server)[HOST] != "lab2":
        users = keys(cloud).keys()
        host, moves = cloud.do(server, "os-migrateLive", LIVE)[HOST], moves + 1
        checker.settle(cloud)
        assert len(keys(cloud)) == 2 and users.isdisjoint(keys(cloud))
        before = acknowledged(host)
        wait_until(lambda host=host, before=before: acknowledged(host) > before + 3, "it writes on")
    pids = [cloud.lab.lock_holder("lab2", "up"), cloud.lab.pid("lab2", "host")]
    for pid in pids:  # only its agents stand still: its guest runs on, and reaches Ceph
        os.kill(pid, signal.SIGSTOP)
    try:
        cloud.fence("lab2")
        before = acknowledged("lab2")
        wait_until(lambda: acknowledged("lab2") > before + 3, "it writes on")
        asked = cloud.ask(server, "evacuate", "POST", "/action", {"evacuate": {}}, version="2.94")
        assert (cloud.rested(server)[HOST], cloud.outcome(asked)) == ("lab1", ("done", None))
        last, found = acknowledged("lab2"), cloud.ssh(COUNTED, "busy").split()
        assert found == [str(n + 1) for n in range(len(found))] and len(found) in (last, last + 1)
        assert cloud.guests("lab2")[server]["power"] == 3
        with cloud.libvirt("lab2") as connection:
            connection.lookupByUUIDString(server).resume()
        wait_until(lambda: cloud.guests("lab2")[server]["power"] == 3, "its write fails again", interval_s=0.2)
        assert (acknowledged("lab2"), cloud.ssh(COUNTED, "busy").split()) == (last, found)
    finally:
        for pid in reversed(pids):
            os.kill(pid, signal.SIGCONT)
    cloud.fence("lab2", False)
    checker.settle(cloud)
