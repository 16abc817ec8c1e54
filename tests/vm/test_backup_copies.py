"""Real guests are booted from a backup as a test, and restored as copies. The tests share one cloud and one backup."""

import json
import platform

import pytest

from tests import alert_receivers, destinations
from tests.vm.mixed_lab import MixedLab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]


def boot_disk(path, ruins_itself):
    """Write a disk whose boot sector prints a login prompt on the serial port, and may first overwrite itself."""
    code = bytes.fromhex("31c0 8ed8 8ec0 fc")  # xor ax, ax; mov ds, ax; mov es, ax; cld
    if ruins_itself:
        code += bytes.fromhex("b80103 b90100 30f6 bb007e cd13")  # BIOS: write the memory at 0x7e00 to sector 0.
    code += bytes.fromhex("be007d baf803")  # mov si, 0x7d00; mov dx, 0x3f8
    code += bytes.fromhex("ac 84c0 7403 ee ebf8")  # Send each byte of the text to the port.
    code += bytes.fromhex("f4 ebfd")  # Halt forever.
    sector = (code.ljust(256, b"\0") + b"\r\nbios login: ").ljust(510, b"\0") + b"\x55\xaa"
    path.write_bytes(sector.ljust(4 << 20, b"\0"))
    return path


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image, root_filesystems, tmp_path_factory):
    lab = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="libvirt,lxc")
    lab.backups = tmp_path_factory.mktemp("backups")
    sooner = {"nova0.processes.backups.boot_test": "boot_test.__defaults__ = (45.0,)"}  # This is a plan's timeout.
    lab.options |= destinations.guestfs_variables(optional=True)
    lab.options |= alert_receivers.overriding(tmp_path_factory.mktemp("sooner"), sooner)
    try:
        lab.start()
        lab.do("flavor", "create", "small", "--cpus", 1, "--memory", "128M", "--disk", "1G")
        lab.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
        lab.launch("tiny", "vm", "--flavor", "small")
        lab.launch("tiny-container", "box", "--flavor", "small")
        lab.do("volume", "create", "data", 1)
        lab.do("volume", "attach", "data", "box", "--path", "/srv/data")
        write(lab, "saved")
        lab.do("backup", "--all", lab.backups)
        write(lab, "later")
        yield lab
    finally:
        lab.end()


def write(lab, text):
    lab.shell("vm", f"echo {text} >/root/file; sync")
    lab.shell("box", f"echo {text} | tee /root/file /srv/data/file; sync")


def results(output):
    return {one["name"]: (one["result"], one["detail"]) for one in json.loads(output)["tests"]}


def leftovers(lab):
    return sorted(path.name for path in lab.first.state_dir.glob("instances/[!.]*")), lab.do("volume", "list", "--json")


def test_a_machine_and_a_container_with_a_volume_pass_and_leave_nothing(lab):
    before = leftovers(lab)
    found = results(lab.do("backup", "test", lab.backups, "--json"))
    assert {name: result for name, (result, _) in found.items()} == {"vm": "passed", "box": "passed"}, found
    assert leftovers(lab) == before


def test_copies_have_the_saved_data_beside_their_originals(lab):
    for name in ("vm", "box"):
        assert "the copy is stopped" in lab.do("restore", lab.backups, "--server", name, "--as", f"old-{name}")
        lab.do("start", f"old-{name}")
    assert [lab.shell(name, "cat /root/file") for name in ("old-vm", "vm")] == ["saved", "later"]
    read = "cat /root/file /srv/data/file"
    assert [lab.shell(name, read) for name in ("old-box", "box")] == ["saved\nsaved", "later\nlater"]
    lab.do("rm", "old-vm", "old-box")


def test_one_disk_returns_as_a_volume_from_which_a_file_is_fetched(lab):
    restore = ("restore", str(lab.backups), "--device", "vda", "--as", "old-root", "--server")
    assert "nova0 export SERVER --from" in lab.refusal("lab1", *restore, "box")
    lab.do(*restore, "vm")
    lab.do("volume", "attach", "old-root", "vm")
    mount = "while [ ! -b /dev/vdb ]; do usleep 100000; done; mount -t ext4 /dev/vdb /mnt"
    assert lab.shell("vm", f"{mount} && cat /mnt/root/file; umount /mnt") == "saved"


def fetch(lab, *words):
    return lab.nova0("lab1", "backup", "fetch", *words, "-", "--from", str(lab.backups), timeout_s=600).strip()


def test_a_single_file_is_fetched_from_a_container(lab):
    assert fetch(lab, "box", "/root/file") == "saved"


def test_single_files_are_fetched_from_a_machine_and_a_volume(lab):
    destinations.guestfs_variables()
    assert fetch(lab, "box", "/srv/data/file") == fetch(lab, "vm", "/root/file") == "saved"


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the boot sector is for a PC's BIOS")
def test_a_ruined_boot_sector_fails_and_an_intact_one_passes(lab, tmp_path):
    for name in ("intact", "ruined"):
        lab.do("image", "add", boot_disk(tmp_path / f"{name}.raw", name == "ruined"), "--name", name)
        lab.do("launch", name, name, "--flavor", "small", "--no-wait")
        wait_until(
            lambda name=name: "login:" in lab.nova0("lab1", "log", name, check=False), timeout_s=120, interval_s=2
        )
    lab.do("backup", "--all", lab.backups)
    test = ("backup", "test", str(lab.backups), "--json", "--server")
    assert results(lab.do(*test, "intact")) == {"intact": ("passed", "a login prompt appeared")}
    ruined = lab._run("lab1", (*test, "ruined", "--timeout", "30"), 300, "")
    assert results(ruined.stdout) == {
        "ruined": ("failed", "the guest loaded no operating system from its disk in 30 s")
    }
    assert ruined.returncode == 1

    lab.do("rm", "vm", "box")
    with alert_receivers.webhook(tmp_path / "webhook", ["ip", "netns", "exec", lab.first.namespace]) as webhook:
        lab.do("alert", "add", webhook.url)
        lab.do("backup-plan", "add", "--all", "--to", tmp_path / "nightly")
        lab.do("backup-plan", "run")  # The plan's first backup is followed by a test.
        # Other issues may come first, because these two guests never request an address.
        failure = "the test of the backups failed: server ruined does not start"
        wait_until(lambda: failure in json.dumps(webhook.messages()), webhook.messages, timeout_s=400, interval_s=1)
