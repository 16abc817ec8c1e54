"""A Debian 13 host with systemd stops Ceph in order at a reboot, and starts it again, also after a power failure.

The other two hosts run in network namespaces. The emulated machine is too slow for guests beside Ceph,
so the test verifies the order of the units that stop them.
"""

import os
import socket
import subprocess
from contextlib import ExitStack, suppress

import pytest

from tests.faults import ceph_site
from tests.faults.ceph_site import Writer
from tests.faults.debian13 import Debian13
from tests.faults.lab import tracebacks
from tests.mesh.namespaces import ip
from tests.vm.test_debian13 import FRESH, INSTALL
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(7200)]
PACKAGES = "ceph-mon ceph-mgr ceph-osd qemu-block-extra libvirt-daemon-driver-secret"
SWITCH_ADDRESS = "192.0.2.254"
NETWORK = rf"[Match]\nName=en*\n[Network]\nAddress=192.0.2.100/24\nGateway={SWITCH_ADDRESS}\n"
REBOOT, POWER_FAILURE, END = b"75", b"76", b"0"  # `scripts/fresh` gives these exit codes their meaning.


def start_machine(site, stack, outside, port):
    """Set NOVA0_TEST_TREE to a name to keep the prepared tree for the next run."""
    token = site.first.run("token", "--expires", "1d").stdout.split()[-1]
    before = (
        f"scripts/demo --prepare && {INSTALL} {PACKAGES} && "
        f"printf '{NETWORK}' > /etc/systemd/network/00-lab.network && echo {token} > /srv/token"
    )
    tree = ["--in", f"{name}-ceph"] if (name := os.environ.get("NOVA0_TEST_TREE")) else []
    ip("tuntap", "add", "vm0", "mode", "tap")
    ip("link", "set", "vm0", "master", "br0", "up")
    words = ["nsenter", f"--net=/proc/{os.getpid()}/fd/{outside.fileno()}", FRESH, "--vm", *tree]
    words += ["--netns", site.switch, "--before", before, "tests/vm/debian13_ceph.sh", SWITCH_ADDRESS, str(port)]
    machine = stack.enter_context(subprocess.Popen(words))
    stack.callback(machine.terminate)
    return machine


def test_ceph_stops_after_the_guests_and_starts_without_the_controller(tmp_path):
    def wait_for(condition):
        """Also repeat a command that the slow machine has made time out."""

        def is_met():
            assert machine.poll() is None
            with suppress(subprocess.TimeoutExpired, TimeoutError):
                return condition()

        return wait_until(is_met, timeout_s=2400, interval_s=5)

    def end_boot(ending):
        with connection:
            connection.sendall(ending)

    debian13 = Debian13(tmp_path / "venv")
    with open("/proc/thread-self/ns/net") as outside, ceph_site.empty() as site, ExitStack() as stack:
        first, second = site.machine(), site.machine()
        debian13.install_on(first)
        debian13.install_on(second)
        first.run("up", "--daemon")
        listener = stack.enter_context(socket.create_server((SWITCH_ADDRESS, 0)))
        listener.settimeout(5)
        machine = start_machine(site, stack, outside, listener.getsockname()[1])
        second.join(first.run("token").stdout)
        connection, _ = wait_for(listener.accept)
        wait_for(lambda: not first.run("addon", "enable", "ceph", "--size", "4G", code=None).returncode)
        site.wait_until_safe()
        writer = Writer(site, second)
        stack.callback(writer.stop)
        first.run("down")
        for ending in (REBOOT, POWER_FAILURE):
            end_boot(ending)
            connection, _ = wait_for(listener.accept)
            print("the longest pause so far:", writer.wait(), flush=True)
            wait_for(lambda: "3 osds: 3 up" in second.ceph("osd", "stat"))
        first.run("up", "--daemon")
        site.wait_until_safe()
        writer.verify(first)
        end_boot(END)
        assert machine.wait() == 0 and not tracebacks(site.all)
