"""Replaces the parts of ZeroMQ that the mesh uses. Nothing is encrypted, but keys are checked and ZAP is asked."""

import errno
import itertools
import struct
from collections import deque

import zmq
import zmq.backend
from zmq.utils import z85

from tests.simulation.system.kernel import KERNEL
from tests.simulation.system.loop import VIRTUAL_DESCRIPTORS
from tests.simulation.system.network import Connection, latency
from tests.simulation.system.sockets import LOOPBACK, free_port

ZAP = "inproc://zeromq.zap.01"
CONNECT_TIMEOUT_S, TCP_TIMEOUT_S = 3.0, 10.0
_descriptors = itertools.count(1_000_000)  # No real descriptor has such a number.
_listeners = {}


class Frame(bytes):
    more, end = False, None
    bytes = property(bytes)
    buffer = property(memoryview)

    def get(self, name):
        if name == "User-Id":
            return self.end.user
        return LOOPBACK if name == "Peer-Address" else self.end.descriptor


class Context:
    def __init__(self, io_threads=1):
        self.sockets, self.inproc, self.process = {}, {}, KERNEL.current
        self.process.on_end.append(self.destroy)

    def socket(self, kind):
        return Socket(self, kind)

    def set(self, option, value):
        """Accept an option. All that the mesh sets concern memory and descriptors."""

    def destroy(self, linger=None):
        for socket in list(self.sockets):
            socket.close()

    term = destroy


class End:
    """One socket's side of a connection."""

    def __init__(self, socket, port):
        self.socket, self.port, self.process, self.descriptor = socket, port, socket.context.process, next(_descriptors)
        self.route, self.user, self.topics, self.connection = b"%d" % self.descriptor, "", (), None

    def send(self, body):
        self.connection.send(self, body, self.socket.type in (zmq.PUB, zmq.XPUB))

    def received(self, body):
        self.socket.received(self, body)

    def disconnected(self):
        self.socket.disconnected(self)


class Socket:
    __class_getitem__ = classmethod(lambda cls, _: cls)

    def __init__(self, context, kind):
        self.context, self.type, self.closed, self._descriptor = context, kind, False, next(_descriptors)
        self._options, self._ends, self._inbox, self._parts, self._unsent, self._topics = {}, {}, deque(), [], [], []
        self._watcher = self._monitor = self._last_end = self._address = None
        self._attempts, self._questions = 0, {}
        context.sockets[self] = VIRTUAL_DESCRIPTORS[self._descriptor] = self

    def __hash__(self):
        return self._descriptor

    # The interface of pyzmq

    def get(self, option):
        if option == zmq.EVENTS:
            return 3 if self._inbox else 2
        return self._descriptor if option == zmq.FD else self._options.get(option)

    getsockopt = get

    def setsockopt(self, option, value):
        if option not in (zmq.SUBSCRIBE, zmq.UNSUBSCRIBE):
            self._options[option] = value
        elif self.type == zmq.XPUB:
            others = tuple(one for one in self._last_end.topics if one != value)
            self._last_end.topics = (*others, value) if option == zmq.SUBSCRIBE else others
        else:
            self._topics.append(value)
            for end in self._ends.values():
                end.send(b"\1" + value)

    def bind(self, address):
        if address.startswith("inproc:"):
            self.context.inproc[address] = self
            return
        host, _, number = address.rpartition(":")
        if (port := free_port() if number == "*" else int(number)) in _listeners:
            raise zmq.ZMQError(errno.EADDRINUSE)
        _listeners[port] = self, self._options[zmq.CURVE_PUBLICKEY]
        self._options[zmq.LAST_ENDPOINT] = f"{host}:{port}".encode()

    def unbind(self, address):
        if not address.startswith("inproc:"):
            del _listeners[port := int(address.rpartition(":")[2])]
            for end in [one for one in self._ends.values() if one.port == port]:
                self._ends.pop(end.route).connection.close(end)

    def connect(self, address):
        if address.startswith("inproc:"):
            watched, events = self.context.inproc.pop(address)
            watched._monitor = self, events
        else:
            self._address, self._options[zmq.LAST_ENDPOINT] = address, address.encode()
            self._dial()

    def monitor(self, address, events):
        self.context.inproc[address] = self, events

    def disable_monitor(self):
        self._monitor = None

    def send(self, data, flags=0):
        if flags & 2:
            self._parts.append(data)
        elif self.type == zmq.ROUTER:
            if (end := self._ends.get(self._parts.pop())) is None:
                raise zmq.ZMQError(zmq.EHOSTUNREACH)
            end.send(bytes(data))
        elif self.type == zmq.DEALER and not self._ends:
            self._unsent.append(bytes(data))
        else:
            for end in self._ends.values():
                if self.type == zmq.DEALER or data.startswith(end.topics):
                    end.send(bytes(data))

    def send_multipart(self, parts, flags=0):
        """Deliver the answer of a ZAP handler, which alone sends several parts."""
        route, _, _, _, status, _, user, _ = parts
        KERNEL.after(latency(), self._questions.pop(route), int(status), user.decode())

    def recv(self, flags=0, copy=True):
        if not self._inbox:
            raise zmq.Again
        frame = self._inbox.popleft()
        if self.type == zmq.XPUB:
            self._last_end = frame.end
        return bytes(frame) if copy else frame

    recv_multipart = lambda self, flags=0: self.recv(flags, copy=False)  # noqa: E731

    def poll(self, timeout):
        return bool(self._inbox)

    def close(self, linger=None):
        if not self.closed:
            self.closed, self._monitor = True, None
            del self.context.sockets[self], VIRTUAL_DESCRIPTORS[self._descriptor]
            for port in [port for port, (socket, _) in _listeners.items() if socket is self]:
                del _listeners[port]
            for end in self._ends.values():
                end.connection.close(end)
            self._ends.clear()

    def cut(self, route):
        """Break an accepted connection, as the mesh does through its descriptor."""
        if end := self._ends.get(route):
            end.connection.cut()

    # Events of the loop and the network

    def watch(self, watcher):
        self._watcher = watcher
        if self._inbox:
            watcher.notify()

    def received(self, end, body):
        if self.type == zmq.PUB:
            end.topics += (body[1:],)
            return
        frame = Frame(body)
        frame.end = end
        self._put(*(end.route, frame)[self.type != zmq.ROUTER :])

    def disconnected(self, end):
        if self._ends.pop(end.route, None):
            self._failed(zmq.EVENT_DISCONNECTED, end.descriptor)

    def _put(self, *frames):
        self._inbox.extend(frames)
        if self._watcher:
            self._watcher.notify()

    def _report(self, event, value=0):
        if self._monitor and event & self._monitor[1]:
            self._monitor[0]._put([struct.pack("=hi", event, value)])

    def _failed(self, event, value=0):
        self._report(event, value)
        if self._address and not self.closed and (pause_ms := self._options[zmq.RECONNECT_IVL]) > 0:
            pause_ms, self._attempts = min(pause_ms << self._attempts, 3000), min(self._attempts + 1, 10)
            KERNEL.after(pause_ms / 1000 * KERNEL.rng.uniform(1, 2), self._dial)

    def _dial(self):
        KERNEL.after(latency(self.context.process.computer), self._reach, int(self._address.rpartition(":")[2]))

    def _reach(self, port):
        server, key = _listeners.get(port, (None, None))
        if self.closed:
            return
        if server is None:
            self._failed(zmq.EVENT_CLOSED)
        elif not KERNEL.reaches(self.context.process.computer, server.context.process.computer):
            KERNEL.after(CONNECT_TIMEOUT_S, self._failed, zmq.EVENT_CLOSED)
        else:
            self._report(zmq.EVENT_CONNECTED)
            self._shake_hands(server, port, key)

    def _shake_hands(self, server, port, key):
        if key != self._options[zmq.CURVE_SERVERKEY]:
            self._report(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
            self._failed(zmq.EVENT_DISCONNECTED)
            return
        ours, theirs = End(self, port), End(server, port)
        timeout = KERNEL.after(self._options[zmq.HANDSHAKE_IVL] / 1000, lambda: answered(None, ""))

        def answered(status, user):
            is_late, timeout[2] = timeout[2] is None or self.closed, None
            if is_late:
                return
            if status is None or server.closed:
                self._report(zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL)
                self._failed(zmq.EVENT_DISCONNECTED)
            elif status != 200:  # libzmq does not dial again after a refusal.
                self._report(zmq.EVENT_HANDSHAKE_FAILED_AUTH, status)
            else:
                theirs.user, heartbeat_ms = user, self._options.get(zmq.HEARTBEAT_IVL, 0)
                Connection(ours, theirs, heartbeat_ms * 3 / 1000 or TCP_TIMEOUT_S, has_heartbeats=bool(heartbeat_ms))
                server._established(theirs, zmq.EVENT_ACCEPTED)
                self._established(ours, zmq.EVENT_HANDSHAKE_SUCCEEDED)

        handler, domain = server.context.inproc[ZAP], server._options[zmq.ZAP_DOMAIN]
        handler._questions[theirs.route] = answered
        own_key = z85.decode(self._options[zmq.CURVE_PUBLICKEY])
        handler._put([theirs.route, b"", b"1.0", b"1", domain, LOOPBACK.encode(), b"", b"CURVE", own_key])

    def _established(self, end, event):
        self._ends[end.route], self._attempts, unsent, self._unsent = end, 0, self._unsent, []
        self._report(event, end.descriptor)
        for body in (*unsent, *(b"\1" + topic for topic in self._topics)):
            end.send(body)


def cut_streams_of_evicted_keys():
    """Break the open streams of a revoked key. The mesh shuts their descriptors, which the model does not have."""
    from nova0.mesh.streams.sockets import StreamSockets

    evict = StreamSockets.evict

    def evict_and_cut(sockets, peers, users):
        evict(sockets, peers, users)
        for route, accepted in sockets._routes.items():
            if accepted.user in users:
                sockets._loop_socket.socket.cut(route)

    StreamSockets.evict = evict_and_cut


def install():
    zmq.Context, zmq.Frame = Context, Frame
    zmq.Socket = zmq.backend.Socket = Socket
