"""The usage of a real container, a real virtual machine and their volumes, and the issues when those fill up."""

import json

import pytest

from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
MIB = 1 << 20


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image, root_filesystems):
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="libvirt,lxc")
    lab.options["NOVA0_SERVER_METRICS_INTERVAL"] = "2"
    try:
        lab.start()
        lab.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
        yield lab
    finally:
        lab.end()


def shown(lab, name):
    return json.loads(lab.do("show", name, "--json"))


def until_usage(lab, name, condition):
    def usage():
        return shown(lab, name)["usage"]

    return wait_until(lambda: (found := usage()) and condition(found) and found, usage, timeout_s=150, interval_s=1)


def series(lab):
    lines = [line.split() for line in lab.do("metrics", "--servers").splitlines() if not line.startswith("#")]
    return {name.partition("{")[0].removeprefix("nova0_"): float(value) for name, value in lines}


def reason(lab):
    [row] = json.loads(lab.do("ps", "--json"))
    return row["reason"] or ""


def test_a_container_is_measured_and_its_full_volume_is_an_issue(lab):
    lab.launch("tiny-container", "box", "--cpus", 2, "--memory", "128M", "--disk", "1G")
    lab.do("volume", "create", "data", 1)
    lab.do("volume", "attach", "data", "box")
    idle = until_usage(lab, "box", lambda one: len(one["file_systems"]) == 2)
    assert [one["path"] for one in idle["file_systems"]] == ["/", "/mnt/vdb"] and not reason(lab)
    assert idle["disk_used_bytes"] < 50 * MIB < 900 * MIB < idle["disk_total_bytes"] < 1024 * MIB

    lab.shell("box", "for one in . /mnt/vdb; do dd if=/dev/urandom of=$one/file bs=1M count=20 conv=fsync; done")
    until_usage(lab, "box", lambda one: one["file_systems"][1]["used_bytes"] >= 20 * MIB)
    wait_until(lambda: series(lab)["volume_disk_written_bytes_total"] >= 20 * MIB, lambda: series(lab))
    found = series(lab)
    assert found["server_disk_written_bytes_total"] >= 40 * MIB and found["server_cpus"] == 2
    assert found["server_cpu_seconds_total"] > 0 and 0 < found["server_memory_used_bytes"] <= 128 * MIB
    assert found["server_network_receive_bytes_total"] > 0 and found["server_network_transmit_bytes_total"] > 0

    lab.shell("box", "fallocate -l 900M /mnt/vdb/large")
    wait_until(
        lambda: "/mnt/vdb on volume" in reason(lab) and "nova0 volume extend" in reason(lab), lambda: reason(lab)
    )
    assert "used space" in lab.do("volume", "show", "data") and "in /mnt/vdb" in lab.do("show", "box")
    lab.shell("box", "rm /mnt/vdb/large; sync")
    wait_until(lambda: not reason(lab), lambda: reason(lab))
    lab.do("rm", "box")


def test_a_guest_agent_reports_the_space_of_a_virtual_machine_and_of_its_volume(lab):
    lab.launch("tiny", "vm")
    lab.do("volume", "create", "disk", 1)
    lab.do("volume", "attach", "disk", "vm")
    lab.shell(
        "vm", "until [ -e /dev/vdb ]; do sleep 1; done; mke2fs -q /dev/vdb 32768 && mkdir /d && mount /dev/vdb /d"
    )
    lab.shell("vm", "dd if=/dev/zero of=/d/file bs=1M; sync")
    usage = until_usage(lab, "vm", lambda one: "/d on volume" in reason(lab))
    assert reason(lab).count("nearly full") == 1 and 0 < usage["disk_used_bytes"] < usage["disk_total_bytes"] / 2
    found = series(lab)
    assert found["volume_disk_written_bytes_total"] > 20 * MIB and found["volume_filesystem_used_bytes"] > 20 * MIB
    lab.do("rm", "vm")
