"""A server's screen on a port of this machine's loopback, for viewers of this user alone: it has no password."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import gevent
from gevent.server import StreamServer

from nova0.cli import terminal
from nova0.cli.consoles.ways import ByApi, Connected, Here
from nova0.cli.failure import Failure
from nova0.relay import relay

LOOPBACK = "127.0.0.1"
VIEWERS = {"vncviewer": "{host}::{port}", "remote-viewer": "vnc://{host}:{port}"}  # how each takes an address
ESTABLISHED = "01"  # in the kernel's table; a socket that was closed is listed as root's


def serve(way: ByApi | Here, port: int | None) -> int:
    """Until the viewer ends that is started here; with a `port`, or where none can be, until Ctrl-C. Raises Failure."""
    with way.connect("vnc") as screen:  # what is wrong is better read here than in a viewer
        screen.close()

    def carry(connection: socket.socket, peer: tuple[str, int]) -> None:
        if _user_of(peer, connection.getsockname()) != os.geteuid():
            terminal.complain("refused a connection from another user of this machine")
            return
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            with way.connect("vnc") as screen:
                relay(Connected(connection, "the client disconnected"), screen)
        except (Failure, OSError) as error:
            terminal.complain(f"a connection was closed: {error}")

    server = StreamServer((LOOPBACK, port or 0), carry)
    try:
        server.start()
    except OSError as error:
        raise Failure(f"{LOOPBACK}:{port}: {error.strerror}: choose another --port") from error
    has_desktop = port is None and (os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
    viewer = next((name for name in VIEWERS if has_desktop and shutil.which(name)), None)
    if viewer is not None:
        return subprocess.call([viewer, VIEWERS[viewer].format(host=LOOPBACK, port=server.server_port)])
    print(f"vnc://{LOOPBACK}:{server.server_port}", flush=True)
    print("Open this address in a VNC viewer. Press Ctrl-C to stop.", file=sys.stderr)
    gevent.wait()
    return 0


def _user_of(peer: tuple[str, int], own: tuple[str, int]) -> int | None:
    """Whose socket it is that has connected from there."""
    numbers = (f"{int.from_bytes(socket.inet_aton(ip), sys.byteorder):08X}:{port:04X}" for ip, port in (peer, own))
    wanted = [*numbers, ESTABLISHED]
    for table in ("tcp", "tcp6"):  # Java's viewers reach IPv4 by sockets of IPv6
        with suppress(FileNotFoundError):
            for words in map(str.split, Path("/proc/net", table).read_text().splitlines()[1:]):
                if words[1:4] == (wanted if table == "tcp" else [*map(_mapped, wanted[:2]), ESTABLISHED]):
                    return int(words[7])
    return None


def _mapped(address: str) -> str:
    return f"{0:016X}{int.from_bytes(bytes([0, 0, 255, 255]), sys.byteorder):08X}{address}"
