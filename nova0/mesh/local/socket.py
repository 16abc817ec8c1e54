"""Where this machine's command line speaks to its node: a UNIX socket, never a peer of its own.

Who may connect is the file's mode (0660 with the group nova0, else 0600). What comes through counts as
a member on this host, nothing more: changing something elsewhere needs an operator's certificate.
"""

from __future__ import annotations

import contextlib
import errno
import grp
import logging
import os
import socket as sockets
import struct
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import gevent
import msgpack
import msgspec
from gevent import socket
from gevent.event import Event
from gevent.server import StreamServer

from nova0.mesh.calls import dispatcher as dispatch
from nova0.mesh.cluster.parts import NodeParts
from nova0.mesh.codec import decode, encode, wire_form
from nova0.mesh.errors import BadArguments, Busy, Evicted, MeshError, NotAllowed, RemoteError
from nova0.mesh.local import local_agent
from nova0.mesh.local_client import MAX_BYTES, PIECE
from nova0.mesh.members import Caller, Member, Status
from nova0.mesh.surface import MEMBER, SELF, Surface

LOG = logging.getLogger(__name__)
GROUP = "nova0"  # whose members may use it
MOST_CLIENTS = 64
MOST_EVENTS = 1000  # waiting for one slow watcher
LONGEST_NAME = 107  # of a UNIX socket: struct sockaddr_un has 108 bytes, the last is 0


class LocalSocket:
    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._path = Path(node.settings.socket_path)
        self._watchers: set[_Watcher] = set()
        self.agents: list[Surface] = []
        self._server: StreamServer | None = None
        node.view.on_change.append(self._member)
        node.audience.on_gap.append(lambda topic, publisher: self._event(event="gap", topic=topic, publisher=publisher))
        node.audience.on_cast.append(self._cast)

    def start(self) -> None:
        """Raises Busy when another process answers there, OSError when the kernel takes no name so long."""
        if (size := len(os.fsencode(self._path))) > LONGEST_NAME:
            raise OSError(
                f"the local socket path {self._path} is {size} bytes long, but the kernel allows {LONGEST_NAME}: "
                "choose a shorter state_path"
            )
        self._path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        self._clear()
        listener = socket.socket(sockets.AF_UNIX, sockets.SOCK_STREAM)
        before = os.umask(0o177)
        try:
            listener.bind(str(self._path))
        finally:
            os.umask(before)
        try:
            os.chown(self._path, -1, grp.getgrnam(GROUP).gr_gid)
            os.chmod(self._path, 0o660)
        except (KeyError, PermissionError):
            LOG.debug("%s: no group %s to share it with", self._path, GROUP)
        listener.listen(16)
        self._server = StreamServer(listener, self._serve, spawn=MOST_CLIENTS)
        self._server.start()

    def stop(self) -> None:
        if self._server is not None:
            self._server.stop(timeout=0.2)
            self._server = None
            self._path.unlink(missing_ok=True)

    def _clear(self) -> None:
        """A socket file nobody answers at is left from a crash."""
        if not self._path.exists():
            return
        with socket.socket(sockets.AF_UNIX, sockets.SOCK_STREAM) as probe:
            try:
                probe.connect(str(self._path))
            except OSError as error:
                if error.errno == errno.ECONNREFUSED:
                    self._path.unlink()
                    return
        raise Busy(
            f"{self._path}: another nova0 node is listening on this socket; stop it, or set a different socket_path"
        )

    def _serve(self, connection: Any, _: Any) -> None:
        pid, uid, _gid = struct.unpack("3i", connection.getsockopt(sockets.SOL_SOCKET, sockets.SO_PEERCRED, 12))

        def write(answer: dict[str, Any]) -> None:
            try:
                connection.sendall(encode(answer))
            except OSError as error:  # never taken for one of what was asked for
                raise _HungUp from error

        client = Client(self._node, uid, pid, self._watch, write, self.agents)
        unpacker = msgpack.Unpacker(max_buffer_size=MAX_BYTES, strict_map_key=False)
        try:
            while data := connection.recv(PIECE):
                unpacker.feed(data)
                for question in unpacker:
                    with _given_up_if_closed(connection, question):
                        client.answer(question)
        except (OSError, _HungUp) as error:
            LOG.debug("a local client went away: %s", error)
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            LOG.info("uid %d (pid %d) sent an invalid request: %r", uid, pid, error)
        finally:
            connection.close()

    # watchers

    def _watch(self, tell: Callable[[Any], None]) -> None:
        watcher = _Watcher()
        self._watchers.add(watcher)
        try:
            tell({"event": "watching", "node": self._node.node})
            while True:
                watcher.bell.wait()
                watcher.bell.clear()
                while watcher.events:
                    tell(watcher.events.popleft())
                if watcher.lost:
                    lost, watcher.lost = watcher.lost, 0
                    tell({"event": "lost", "count": lost})
        finally:
            self._watchers.discard(watcher)

    def _event(self, **event: Any) -> None:
        for watcher in self._watchers:
            if len(watcher.events) >= MOST_EVENTS:
                watcher.lost += 1
            else:
                watcher.events.append(event)
            watcher.bell.set()

    def _member(self, member: Member, old: Status) -> None:
        self._event(event="member", was=str(old), **msgspec.to_builtins(member))

    def _cast(self, topic: str, method: str, publisher: str, arguments: bytes) -> None:
        if self._watchers:
            try:
                shown = decode(arguments)
            except msgspec.MsgspecError:
                shown = None
            self._event(event="cast", topic=topic, method=method, publisher=publisher, arguments=shown)


class Client:
    """One connection's questions, run as those of other nodes are."""

    def __init__(
        self,
        node: NodeParts,
        uid: int,
        pid: int,
        watching: Callable[[Callable[[Any], None]], None],
        write: Callable[[dict[str, Any]], None],
        agents: Sequence[Surface] = (),
    ) -> None:
        self._node, self._write, self._uid, self._pid = node, write, uid, pid
        self._dispatcher = dispatch.Dispatcher(node.node)
        self._dispatcher.add(local_agent.LocalAgent(node, uid, pid, watching))
        for agent in agents:
            self._dispatcher.add(agent)
        roles = (str(MEMBER), str(SELF)) if uid in (0, os.geteuid()) else (str(MEMBER),)
        self._caller = Caller(node=f"uid {uid}", host=node.host, roles=roles, request_id="")

    def answer(self, question: Any) -> None:
        """Write the answer, whatever it is."""
        try:
            answer: dict[str, Any] = {"result": msgspec.Raw(self._run(question))}
        except MeshError as error:
            answer = {"error": wire_form(error)}
        except Exception as error:  # what the called method raised
            LOG.exception("a local request failed")
            answer = {"error": wire_form(error)}
        self._write(answer)

    def _run(self, question: Any) -> bytes:
        if not isinstance(question, dict) or not isinstance(question.get("method"), str):
            raise BadArguments('a request must be a map {"method": NAME, "arguments": {...}}', field="method")
        method = question["method"]
        if self._node.out and method != "tombstones":
            raise Evicted(self._node.out)
        topic, _, name = method.rpartition(".")
        handler = self._dispatcher.find(topic or local_agent.LocalAgent.topic, name, "call")
        try:
            dispatch.authorise(handler, self._caller, self._node.node)
        except NotAllowed:
            raise NotAllowed(
                f"{self._node.node}: {method} is restricted to root and the user nova0 runs as: use sudo"
            ) from None
        running = dispatch.RunningCall(self._caller, lambda value: self._write({"progress": value}))
        try:
            arguments = question.get("arguments") or {}
            with self._node.observe_local_call(self._uid, self._pid, method, arguments):
                return dispatch.run(handler, running, encode(arguments))
        except RemoteError as error:
            if isinstance(error.__cause__, MeshError):  # the node's own word on others is what was asked for
                raise error.__cause__ from None
            raise


class _HungUp(gevent.GreenletExit):
    """Who asked is gone (Ctrl-C)."""


@contextlib.contextmanager
def _given_up_if_closed(connection: Any, question: Any) -> Iterator[None]:
    """A call made inside is given up when its client goes away, as a killed greenlet's is; all else is done whole."""
    if not isinstance(question, dict) or question.get("method") not in ("call", "watch"):
        yield
        return
    asking = gevent.getcurrent()

    def look() -> None:
        try:
            if connection.recv(1, sockets.MSG_PEEK):
                return  # its next question
        except OSError as error:
            LOG.debug("a local client went away: %s", error)
        gevent.kill(asking, _HungUp)

    looking = gevent.spawn(look)
    try:
        yield
    finally:
        looking.kill()  # and wait: it holds the socket's reading side


class _Watcher:
    def __init__(self) -> None:
        self.events: deque[dict[str, Any]] = deque()
        self.bell, self.lost = Event(), 0
