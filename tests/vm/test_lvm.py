"""Tests the lvm volume driver in an emulated machine, whose kernel has device-mapper. A real guest runs outside it."""

from functools import partial

import pytest

from tests.vm import emulated_machine
from tests.vm import writer as writers
from tests.vm.test_debian13 import INSTALL
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(7200)]
PYTHON, PIP = "/opt/nova0-demo/venv/bin/python", "/opt/nova0-demo/venv/bin/pip"
SLOWLY = {"timeout_s": 1200, "interval_s": 3}
SETUP = """
    mkdir -p /etc/nova0
    printf '[DEFAULT]\\nstart_timeout_s = 900\\nwatchdog_s = 300\\n' > /etc/nova0/nova0.conf
    printf 'volume_backends = thin:lvm:lab/nova0\\n[libvirt]\\nvirt_type = qemu\\n' >> /etc/nova0/nova0.conf
    truncate --size 7G /var/thin
    vgcreate lab "$(losetup --find --show /var/thin)"
    lvcreate --type thin-pool --size 6G --name nova0 lab
    lvcreate --virtualsize 1G --thinpool lab/nova0 --name foreign
    nova0 join - --daemon --host box
    nova0 enable
    sync
"""


@pytest.fixture(scope="module")
def box(switch, tmp_path_factory):
    """Boot the machine, and provide a function that runs a shell script in it."""
    prepare = (
        f"scripts/demo --prepare && {INSTALL} lvm2 thin-provisioning-tools && "
        f"{PIP} install -qe '.[test]' && {PYTHON} -m compileall -q nova0 agents"
    )
    idle = ["sh", "-c", "rmdir /etc/nova0-fresh/running; sleep infinity"]  # The machine may then be reset.
    with emulated_machine.started(switch, tmp_path_factory.mktemp("ssh"), prepare, *idle) as machine:

        def shell(script, **how):
            return machine.run(f"set -e\n{script}", timeout_s=5400, **how)

        wait_until(lambda: shell("echo up", check=False), **SLOWLY)
        yield shell
        assert 'apparmor="DENIED"' not in shell("dmesg")


class TestCloud:
    @pytest.fixture(scope="class")
    def cloud(self, box, switch, capability_cache, tiny_image):
        lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
        try:
            lab.start()
            with lab.first.inside():
                made = RealCloud(lab)
                made.nova0("launch", "tiny", "one", "--flavor", "small")
                made.server = lab.servers()["one"]["id"]
                box(SETUP, given=lab.nova0("lab1", "token").split()[-1])
                kind = {"name": "lvm", "extra_specs": {"volume_backend_name": "thin"}}
                assert made.request("POST", "/volume/v3/types", {"volume_type": kind}).ok
                wait_for_pool(made, "up")
                yield made
                made.clear()
                made.new_volume(volume_type="lvm")
                box("nova0 leave --yes --delete-volumes")
                assert box("lvs --noheadings --options lv_name lab").split() == ["foreign", "nova0"]
        finally:
            lab.end()

    def test_a_volume_is_moved_extended_cloned_backed_up_and_reverted(self, cloud, tmp_path):
        volume = partial(cloud.nova0, "volume")
        volume("create", "data", "1", "--server", "one")
        volume("attach", "data", "one")
        writer = writers.Writer(cloud, cloud.server, "moved")
        early = writer.acknowledged()
        volume("snapshot", "data", "early")
        try:
            for words in (("migrate", "data", "box@thin"), ("extend", "data", "2")):
                volume(*words)
                writer.goes_on()
            cloud.wait_idle()
            assert cloud.ssh("cat /sys/block/vdb/size") == str(2 << 21)
        finally:
            writer.end()
            volume("detach", "data")
        volume("create", "clone", "--volume", "data")
        volume("backup", "clone", "monday")
        volume("restore", "monday", "restored", "--type", "lvm")
        writer.found_in(exported(cloud, "restored", tmp_path))
        volume("revert", "data", "--yes")
        volume("migrate", "data", "lab1")
        assert writer.found_in(exported(cloud, "data", tmp_path), early) < writer.acknowledged()

    @pytest.mark.covers("S254")
    def test_a_guest_keeps_its_writes_through_a_hundred_kills_and_a_power_cut(self, cloud, box, tmp_path):
        data = cloud.new_volume(name="killed", size=2, volume_type="lvm")
        cloud.nova0("volume", "attach", "killed", "one")
        writer = writers.Writer(cloud, cloud.server, "killed")

        def kill_daemon():
            box("pkill -KILL -f '^qemu-storage-daemon.*host_device'")

        writers.through_kills(writer, 100, {kill_daemon: 4, partial(writers.kill_connector, cloud, data): 1})
        box("kill -KILL $(cat /var/lib/nova0/run/host.lock)")
        writer.goes_on()
        box("echo b > /proc/sysrq-trigger", check=False)
        wait_for_pool(cloud, "down")  # The agent has started before the pool's disk.
        report = cloud.nova0("doctor", check=False)
        box("losetup --find /var/thin")
        writer.goes_on(within_s=600)
        writer.end()
        print(f"{writer.found_in(exported(cloud, 'killed', tmp_path))} writes were found")
        assert "pool thin" in report


def wait_for_pool(cloud, state):
    def states():
        pools = cloud.request("GET", "/volume/v3/scheduler-stats/get_pools?detail=true").json()["pools"]
        return {one["name"]: one["capabilities"]["backend_state"] for one in pools}

    wait_until(lambda: states().get("box@thin#thin") == state, states, **SLOWLY)


def exported(cloud, name, directory):
    cloud.nova0("export", "--volume", name, str(path := directory / f"{name}.qcow2"))
    return path


def test_the_driver_passes_its_contract_and_protects_the_pool(box):
    print(box(f"cd /srv/nova0; {PYTHON} -m pytest --timeout=1800 --tier=full tests/vm/debian13_lvm.py"))


def test_a_kvm_guest_opens_local_volumes_with_apparmor_enforcing(box):
    pytest_run = f"NOVA0_LIBVIRT__VIRT_TYPE=kvm {PYTHON} -m pytest --timeout=1800 --tier=full"
    print(box(f"cd /srv/nova0; {pytest_run} tests/vm/debian13_direct.py"))
