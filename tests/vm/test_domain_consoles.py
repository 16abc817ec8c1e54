"""What the libvirt driver opens for a console, and what it does not."""

from __future__ import annotations

import os
import re
import socket

import pytest

from nova0.host.consoles import screenshot
from nova0.host.virt.libvirt.domain import consoles
from nova0.objects.errors import NotRunning
from nova0.objects.states import ConsoleKind
from tests.viewers import read_png
from tests.vm.guests import disks, instance

pytestmark = [pytest.mark.root, pytest.mark.slow]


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
            with pytest.raises(OSError, match="no socket of"):
                consoles.connect(str(path), uid)
    for path in (os.ttyname(theirs), "/dev/pts/../zero"):
        with pytest.raises(OSError, match="is no "):
            consoles.Terminal(path, 64055, "")
    os.close(ours)
    os.close(theirs)
