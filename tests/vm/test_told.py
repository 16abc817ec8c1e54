"""One host with real guests, and what befalls it: mended by itself, or told by `nova0 ps` with the reason. Never is a
guest shown as running, ready or reachable when it is not."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator

import gevent
import pytest

from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = pytest.mark.root


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image) -> Iterator[Lab]:
    """With a guest `one`, whose disk is on a file system that a test can fill."""
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    disks = made.first.state_dir / "instances"
    disks.mkdir(mode=0o711)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m", "disks", disks], check=True)
    try:
        made.start()
        made.nova0("lab1", "launch", "tiny", "one", timeout_s=180)
        yield made
    finally:
        for path in (made.first.state_dir / "log").glob("*.log"):
            print(f"== {path.name}\n{path.read_text()[-3000:]}")
        made.nova0("lab1", "destroy", "--force", "--purge", "--yes", check=False, timeout_s=150)
        subprocess.run(["umount", "-l", disks], check=False)


def answers(lab: Lab, name: str = "one") -> bool:
    return "Linux" in lab.nova0("lab1", "ssh", name, "uname", check=False, timeout_s=30)


def ours(lab: Lab, kind: str) -> str:
    """The name of the one device of that kind."""
    return next(word for word in lab.first.run("ip", "-br", "link").split() if word.startswith(f"n0{kind}")).split("@")[
        0
    ]


def test_an_emulated_guest_has_an_x86_64_v2_cpu_and_ps_says_that_it_is_emulated(lab: Lab) -> None:
    flags = set(lab.nova0("lab1", "ssh", "one", "cat /proc/cpuinfo").split())
    assert {"cx16", "lahf_lm", "pni", "popcnt", "sse4_1", "sse4_2", "ssse3"} <= flags
    assert "guests on lab1 run without KVM and are slow" in lab._run("lab1", ("ps",), 60, "").stderr


def test_a_rebuilt_bridge_has_dhcp_for_the_guests_to_come(lab: Lab) -> None:
    lab.first.run("ip", "link", "del", ours(lab, "b"))
    wait_until(lambda: "n0b" in lab.first.run("ip", "-br", "link") and answers(lab), "the bridge is back")
    said = lab.nova0("lab1", "launch", "tiny", "two", timeout_s=180)
    assert "ready" in said
    lab.nova0("lab1", "rm", "two", timeout_s=60)


def test_a_guest_holds_a_tap_again_that_was_deleted_and_notices_nothing(lab: Lab) -> None:
    before = float(lab.nova0("lab1", "ssh", "one", "cat /proc/uptime").split()[0])
    lab.first.run("ip", "link", "del", ours(lab, "t"))
    wait_until(lambda: answers(lab), "the tap is back")
    assert float(lab.nova0("lab1", "ssh", "one", "cat /proc/uptime").split()[0]) > before
    assert lab.nova0("lab1", "ssh", "one", "head -c 3000000 /dev/zero | wc -c", timeout_s=60).strip() == "3000000"
    assert lab.servers()["one"]["reason"] is None


def test_a_deleted_screen_is_back_and_a_deleted_console_log_is_told(lab: Lab) -> None:
    folder = lab.first.state_dir / "instances" / lab.servers()["one"]["id"]
    (folder / "vnc").unlink()
    wait_until(lambda: (folder / "vnc").is_socket(), "the screen is back")
    (folder / "console.log").rename(folder / "other.log")
    wait_until(lambda: "console log was deleted" in (lab.servers()["one"]["reason"] or ""), "the lost log is told")
    assert "nova0 restart --hard" in lab.servers()["one"]["reason"]
    assert "console log was deleted" in lab.nova0("lab1", "doctor", check=False)
    (folder / "other.log").rename(folder / "console.log")
    wait_until(lambda: lab.servers()["one"]["reason"] is None, "nothing is told any more")


def test_libvirtd_killed_or_without_its_socket_is_back(lab: Lab) -> None:
    home = lab.first.state_dir / "libvirt"
    (home / "run/libvirt-sock").unlink()
    wait_until(lambda: (home / "run/libvirt-sock").is_socket(), "libvirtd's socket is back")
    before = int((home / "libvirtd.pid").read_text())
    os.kill(before, signal.SIGKILL)
    wait_until(lambda: int((home / "libvirtd.pid").read_text() or before) != before, "libvirtd is back")
    assert lab.servers()["one"]["status"] == "ACTIVE" and answers(lab)


def test_a_guest_without_room_is_shown_paused_and_why_and_goes_on_by_itself(lab: Lab) -> None:
    filler = lab.first.state_dir / "instances" / "filler"
    subprocess.run(["dd", "if=/dev/zero", f"of={filler}", "bs=1M"], capture_output=True)
    # The guest can pause at any write, even before SSH has logged in, so the session may end only after it continues.
    writes = "dd if=/dev/zero of=/root/big bs=1M count=40; sync"
    session = gevent.spawn(lab.nova0, "lab1", "ssh", "one", writes, check=False, timeout_s=180)
    try:
        wait_until(lambda: lab.servers()["one"]["status"] == "PAUSED", "it is shown paused")
        assert re.search(r"no space for .*: free space on this host", lab.servers()["one"]["reason"])
    finally:
        filler.unlink()
    wait_until(lambda: lab.servers()["one"]["status"] == "ACTIVE", "it goes on")
    session.get()
    assert answers(lab)


def test_a_guest_that_got_no_address_is_not_said_to_be_ready(lab: Lab) -> None:
    """Its DHCP server is kept from answering, and not by its end, which would be mended."""
    pid = int(next((lab.first.state_dir / "networks").glob("*/dnsmasq.pid")).read_text())
    rules = "table ip deaf { chain in { type filter hook input priority -300; udp dport 67 drop; }; }"
    inside = ["nsenter", f"--net=/proc/{pid}/ns/net", "nft"]
    subprocess.run([*inside, "-f", "-"], input=rules, text=True, check=True)
    try:
        with pytest.raises(AssertionError, match="received no address from its network"):
            lab.nova0("lab1", "launch", "tiny", "mute", timeout_s=180)
    finally:
        subprocess.run([*inside, "delete table ip deaf"], check=True)
        lab.nova0("lab1", "rm", "mute", timeout_s=60)


def failures(lab: Lab) -> list[str]:
    return [line for line in lab.nova0("lab1", "doctor", check=False).splitlines() if "server one has failed" in line]


def test_a_reboot_and_a_poweroff_from_inside_are_no_failures(lab: Lab) -> None:
    def boots() -> int:
        assert lab.servers()["one"]["failure"] is None
        return lab.nova0("lab1", "log", "one").count("nova0-tiny ready:")

    before = boots()
    lab.nova0("lab1", "ssh", "one", "reboot", check=False)
    wait_until(lambda: boots() > before, "it has rebooted", timeout_s=180, interval_s=2)
    lab.nova0("lab1", "ssh", "one", "poweroff", check=False)
    wait_until(lambda: lab.servers()["one"]["status"] == "SHUTOFF", "it is shown off")
    assert json.loads(lab.nova0("lab1", "show", "one", "--json"))["failure"] is None and not failures(lab)
    lab.nova0("lab1", "start", "one")
    wait_until(lambda: answers(lab), "it is back", timeout_s=180, interval_s=2)


def test_a_kernel_that_panics_is_shown_with_its_last_words(lab: Lab) -> None:
    after_logout = "(while kill -0 $PPID; do sleep 1; done; echo c >/proc/sysrq-trigger) >/dev/null 2>&1 &"
    lab.nova0("lab1", "ssh", "one", after_logout)
    wait_until(lambda: lab.servers()["one"]["status"] == "SHUTOFF", "it is shown off")
    assert "the guest's kernel panicked (sysrq triggered crash)" in lab.servers()["one"]["reason"]
    wait_until(lambda: lab.servers()["one"]["failure"] == "its kernel panicked", lab.servers)
    [issue] = failures(lab)
    assert "server one has failed: its kernel panicked" in issue
    assert "is already stopped" in lab.nova0("lab1", "stop", "one")
    wait_until(lambda: not failures(lab), "the failure is dismissed")

    lab.nova0("lab1", "start", "one")  # The console's log still has the panic.
    subprocess.run(["pkill", "-KILL", "-f", f"qemu-system.*-uuid {lab.servers()['one']['id']}"], check=True)
    wait_until(lambda: "was killed" in (lab.servers()["one"]["failure"] or ""), lab.servers)
