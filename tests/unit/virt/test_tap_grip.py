"""A tap that was deleted goes back to its guest's QEMU alone."""

import os
import subprocess
import sys

import pytest

from nova0.host.virt.libvirt import tap_grip

UUID = "5a0f8c9e-0000-4000-8000-00000000007a"


def test_another_users_process_that_names_the_guest_gets_no_tap_of_it():
    """Any user of the host may open /dev/net/tun, and give a program a guest's id on its line."""
    other = subprocess.Popen(
        [sys.executable, "-c", "print(flush=True); input()", "-uuid", UUID],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
    )  # fmt: skip
    with other:
        other.stdout.readline()
        tap_grip.hold(UUID, os.getuid(), {"tap-none": True})  # it has no interface to give one to
        with pytest.raises(OSError, match="QEMU process was not found"):
            tap_grip.hold(UUID, os.getuid() + 1, {"tap-none": True})
        other.stdin.close()
