"""`nova0 console` and `nova0 vnc` as processes, on fake guests."""

import json
import os
import pty
import socket
import subprocess
import sys
import termios
from urllib.parse import urlsplit

import pytest
from gevent.os import make_nonblocking, nb_read
from served import PASSWORD
from test_consoles import BARS, SIZE
from test_consoles import server as server
from test_consoles import stack as stack

from nova0.cli.cloud import clouds
from tests.viewers import Reader
from tests.waiting import wait_until


@pytest.fixture
def command(cloud, server, stack, tmp_path):
    """command(*words, **how): the process, as the user demo starts it."""
    entry = clouds.entry(cloud.url, "demo", PASSWORD, None)
    (tmp_path / "clouds.yaml").write_text(json.dumps({"clouds": {"nova0": entry}}))
    unwanted = ("NOVA0_", "OS_", "XDG_", "DISPLAY", "WAYLAND_", "LINES", "COLUMNS")
    kept = {key: value for key, value in os.environ.items() if not key.startswith(unwanted)}
    kept |= {"OS_CLIENT_CONFIG_FILE": str(tmp_path / "clouds.yaml"), "NOVA0_STATE_PATH": str(tmp_path / "state")}

    def begun(*words, **how):
        environment = kept | {"HOME": str(tmp_path)} | how.pop("env", {})
        process = subprocess.Popen([sys.executable, "-m", "nova0.cli.main", *words], env=environment, **how)
        stack.enter_context(process)
        stack.callback(process.kill)
        return process

    return begun


def test_nova0_console_on_a_terminal(command, stack):
    ours, theirs = pty.openpty()
    stack.callback(os.close, ours)
    stack.callback(os.close, theirs)
    make_nonblocking(ours)
    termios.tcsetwinsize(theirs, (31, 97))
    before = termios.tcgetattr(theirs)
    process = command("console", "watched", stdin=theirs, stdout=theirs, stderr=theirs)
    terminal = Reader(lambda: nb_read(ours, 4096), lambda data: os.write(ours, data))
    terminal.until(b"set the terminal size.\r\n")
    wait_until(lambda: termios.tcgetattr(theirs) != before)
    terminal.send(b"a~.\x03\r~~.\r~x\r~r")
    assert terminal.until(b"97\r\n") == b"a~.\x03\r\n~.\r\n~x\r\nstty rows 31 cols 97\r\n"
    terminal.send(b"~.")
    assert process.wait(30) == 0 and termios.tcgetattr(theirs) == before


AS_NOBODY = "import os, socket, sys; os.setuid(65534); s = socket.socket(); s.connect(('127.0.0.1', int(sys.argv[1])))"


def test_nova0_vnc_serves_this_user_alone(command):
    process = command("vnc", "watched", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    port = urlsplit(process.stdout.readline().decode().strip()).port
    with socket.create_connection(("127.0.0.1", port)) as connection:
        viewer = Reader(lambda: connection.recv(65536), connection.sendall)
        assert viewer.handshake() == SIZE and viewer.picture(*SIZE) == BARS
    if os.geteuid() == 0:
        words = [sys.executable, "-c", f"{AS_NOBODY}; print(s.recv(12))", str(port)]
        assert subprocess.check_output(words, timeout=30) == b"b''\n"


def test_nova0_vnc_starts_a_viewer_and_ends_with_it(command, tmp_path):
    program = "import socket, sys; print(socket.create_connection(sys.argv[1].split('::')).recv(12))"
    (tmp_path / "vncviewer").write_text(f"#!{sys.executable}\n{program}\n")
    (tmp_path / "vncviewer").chmod(0o700)
    process = command("vnc", "watched", stdout=subprocess.PIPE, env={"DISPLAY": ":0", "PATH": str(tmp_path)})
    assert (process.communicate(timeout=30)[0], process.returncode) == (b"b'RFB 003.008\\n'\n", 0)
