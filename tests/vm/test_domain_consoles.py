"""What the libvirt driver opens for a console, and what it does not."""

from __future__ import annotations

import contextlib
import os
import re
import socket
import struct
import subprocess
import sys
import uuid

import pytest

from nova0.host.consoles import screenshot
from nova0.host.virt.libvirt.domain import consoles
from nova0.objects.errors import DriverError, NotRunning
from nova0.objects.states import ConsoleKind
from tests.viewers import Reader, read_png
from tests.vm.guests import disks, instance

pytestmark = pytest.mark.root


def test_a_guest_of_an_earlier_version_with_its_screen_on_tcp_is_served(host, tiny_image):
    driver, made = host.driver(), instance(15)
    driver.define(made, disks(host, made, tiny_image))
    tcp = '<graphics type="vnc" port="-1" autoport="yes" listen="127.0.0.1"/>'
    text = driver.on_guest("looking at", made.uuid, lambda domain: domain.XMLDesc())
    driver._call("defining", lambda conn: conn.defineXML(re.sub("<graphics.*?</graphics>", tcp, text, flags=re.DOTALL)))
    try:
        with pytest.raises(NotRunning):
            driver.consoles().open(made.uuid, ConsoleKind.VNC)
        driver.start(made.uuid)
        screen = driver.consoles().open(made.uuid, ConsoleKind.VNC)
        assert read_png(screenshot.take("lab", screen))[0] >= 640
        screen.close()
    finally:
        driver.remove(made.uuid)


def test_nothing_is_opened_that_a_broken_hypervisor_names(tmp_path):
    ours, theirs = os.openpty()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "roots"))
        listener.listen()
        (tmp_path / "vnc").symlink_to(tmp_path / "roots")
        consoles.connect(str(tmp_path / "roots"), 0).close()
        for path, uid in ((tmp_path / "vnc", 0), (tmp_path / "roots", 64055)):
            with pytest.raises(OSError, match="not a socket owned by"):
                consoles.connect(str(path), uid)
    for path in (os.ttyname(theirs), "/dev/pts/../zero"):
        with pytest.raises(OSError, match="is not a "):
            consoles.Terminal(path, 64055, "")
    os.close(ours)
    os.close(theirs)


def test_a_terminal_that_its_qemu_has_let_go_of_is_not_opened():
    """libvirt names it until it hears that the guest has ended; by then the number may be another guest's."""
    guest, (master, terminal) = str(uuid.uuid4()), os.openpty()
    serial = f"<serial type='pty'><source path='{os.ttyname(terminal)}'/></serial>"
    of_domain = consoles.DomainConsoles("lab", lambda *_: f"<domain id='1'><devices>{serial}</devices></domain>", 0)
    words = [sys.executable, "-c", "print(flush=True); open(0).read()", "-uuid", guest]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[master]) as qemu:
        qemu.stdout.readline()
        of_domain.open(guest, ConsoleKind.SERIAL).close()
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[terminal]) as qemu:
        qemu.stdout.readline()
        with pytest.raises(NotRunning):
            of_domain.open(guest, ConsoleKind.SERIAL)
    with pytest.raises(NotRunning):
        of_domain.open(guest, ConsoleKind.SERIAL)
    os.close(master)
    os.close(terminal)


@pytest.mark.covers("S323")
def test_no_viewer_sends_others_away_or_switches_the_guest_off(host, tiny_image):
    driver, made = host.driver(), instance(16)
    driver.define(made, disks(host, made, tiny_image))
    with contextlib.ExitStack() as stack:
        stack.callback(driver.remove, made.uuid)
        driver.start(made.uuid)

        def viewer(**how):
            screen = stack.enter_context(contextlib.closing(driver.consoles().open(made.uuid, ConsoleKind.VNC)))
            opened = Reader(screen.recv, screen.send)
            opened.handshake(**how)
            return opened

        first, greedy = viewer(), viewer(shared=False)  # as TigerVNC's does unless it is told otherwise
        assert first.picture(1, 1) and viewer().picture(1, 1)
        greedy.send(struct.pack(">BxHi4B", 2, 1, -309, 250, 0, 1, 2))  # the extension xvp, and its "shut down"
        with pytest.raises(DriverError):
            greedy.read(1)
        assert first.picture(1, 1)
