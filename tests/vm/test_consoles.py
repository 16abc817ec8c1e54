"""The consoles of a real guest, in a cloud as a person starts it: through the proxy, and with the controller dead."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
from urllib.parse import urlsplit

import pytest

from tests.descriptors import open_files
from tests.viewers import Reader, Viewer, read_png
from tests.vm.test_three_hosts import NOVA0, Lab
from tests.waiting import wait_until

pytestmark = pytest.mark.root

# a shell in place of the login: the tiny image has no password
SHELL = "sed -i 's,^ttyS0.*,ttyS0::respawn:-/bin/sh,' /etc/inittab; kill -HUP 1; sleep 1; killall getty; true"


@pytest.fixture
def lab(switch, capability_cache, tiny_image):
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    try:
        made.start()
        yield made
    finally:
        made.end()


def typed(lab: Lab, line: str) -> subprocess.Popen:
    """`nova0 console`, with its standard input still open."""
    words = ["ip", "netns", "exec", lab.first.namespace, str(NOVA0), "console", "first"]
    process = subprocess.Popen(words, env=lab.environment("lab1"), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    process.stdin.write(f"{line}\r".encode())
    process.stdin.flush()
    return process


def shown(process: subprocess.Popen) -> Reader:
    return Reader(lambda: process.stdout.read1(65536), None)


def of_guests(pid: int) -> list[str]:
    """The terminals that a process holds."""
    return [name for name in open_files(pid) if "/dev/pts/" in name]


def log_in_and_type(lab: Lab, viewer: Viewer, size: tuple[int, int]) -> None:
    """The screen asks for a password, as the serial line does."""

    def answer(prompt: str, line: str) -> None:
        wait_until(lambda: lab.nova0("lab1", "ssh", "first", "cat /dev/vcs1").rstrip().endswith(prompt), prompt)
        viewer.type(f"{line}\n")

    lab.nova0("lab1", "ssh", "first", "echo root:sesame | /usr/sbin/chpasswd")
    before = viewer.picture(*size)
    answer("login:", "root")
    answer("Password:", "sesame")
    answer("#", "echo keys-$((6*7)) >/dev/ttyS0")
    wait_until(lambda: "keys-42" in lab.nova0("lab1", "log", "first"), "the command has run")
    assert sum(a != b for a, b in zip(before, viewer.picture(*size), strict=True)) > 2000  # more than a cursor


@pytest.mark.covers("S008", "S016", "S311", "S315", "S323", "S324", "S327", "S099", "S318")
@pytest.mark.supports("libvirt", "serial_console", "vnc_console")
def test_a_guest_is_typed_into_and_looked_at(lab: Lab, tmp_path):
    lab.nova0("lab1", "launch", "tiny", "first", timeout_s=120)
    wait_until(lambda: "login:" in lab.nova0("lab1", "log", "first"), "its login", timeout_s=90)
    spans = json.loads(lab.nova0("lab1", "trace", "first", "--json"))["spans"]
    assert {"define", "start"} <= {one["name"] for one in spans if one["to"] == "hypervisor" and one["duration_ms"]}
    lab.nova0("lab1", "ssh", "first", SHELL)
    host = lab.pid("lab1")

    with typed(lab, "echo one-$((6*7))") as first:
        seen = shown(first)
        seen.until(b"one-42")
        with typed(lab, "seq 3000; echo two-$((6*7))") as second:
            counted = "".join(f"{number}\r\n" for number in range(1, 3001)) + "two-42"
            assert counted.encode() in shown(second).until(b"two-42") and counted.encode() in seen.until(b"two-42")
            assert len(of_guests(host)) == 1
            first.stdin.close()
    assert (first.returncode, second.returncode) == (0, 0)
    [log] = lab.first.state_dir.glob("instances/*/console.log")
    assert log.read_bytes().count(counted.encode()) == 1
    wait_until(lambda: not of_guests(host), "the serial port is closed")

    url = lab.nova0("lab1", "vnc", "first", "--url").strip()
    with lab.first.inside():
        connection = socket.socket()
    connection.connect((urlsplit(url).hostname, urlsplit(url).port))
    with Viewer(url, connection=connection) as viewer:
        size = viewer.handshake()
        picture = viewer.picture(*size)
        assert size >= (640, 400) and len(set(picture)) > 1
        lab.nova0("lab1", "screenshot", "first", str(tmp_path / "first.png"))
        *same_size, pixels = read_png((tmp_path / "first.png").read_bytes())
        assert tuple(same_size) == size and sum(a != b for a, b in zip(pixels, picture, strict=True)) < 200  # a cursor
        viewer.picture(*size)  # the screenshot has sent nobody away
        log_in_and_type(lab, viewer, size)
    assert "qemu" not in lab.first.run("ss", "-Hltnp")

    for process in ("up", "controller"):
        os.kill(lab.lock_holder("lab1", process), signal.SIGKILL)
    wait_until(lambda: "is unreachable" in lab.refusal("lab1", "vnc", "first", "--url"), "the controller is missed")
    lab.nova0("lab1", "screenshot", "first", str(tmp_path / "alone.png"))
    assert read_png((tmp_path / "alone.png").read_bytes())[:2] == size
    with typed(lab, "echo three-$((6*7)); poweroff -f") as alone:
        shown(alone).until(b"three-42")
        assert alone.wait(30) == 1
    wait_until(lambda: not of_guests(host), "the serial port is closed")
    assert not list(lab.first.state_dir.glob("run/tty-*"))
