"""What passes between the libvirtd of a migration's source and that of its target.

Whoever may say anything to a libvirtd is root on its machine. So the target lets through only the procedures of one
migration, and writes their arguments itself; the source takes from the target no address to connect to. The protocol is
libvirt's own (src/remote/remote_protocol.x), in XDR (RFC 4506).
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import NamedTuple

from nova0.mesh.errors import NotAllowed
from nova0.objects.host import MigrationMode
from nova0.relay import End

REMOTE, KEEPALIVE = 0x20008086, 0x6B656570  # programs
CALL, REPLY, MESSAGE = 0, 1, 2  # kinds
OPEN, PREPARE, FINISH = 1, 303, 306  # procedures
# close, supports_feature, auth_list, auth_polkit, and word of the connection's end, on and off: by their bytes
_PLAIN = {2: 0, 60: 4, 66: 0, 70: 0, 360: 0, 361: 0}
MOST_BYTES = 1 << 20  # of a message; a domain's XML has a few thousand
MOST_PARAMETERS = 64
_STRING = 7
_NUMBER_BYTES = {1: 4, 2: 4, 3: 8, 4: 8, 5: 8, 6: 4}  # of a typed parameter, by its type
_HEAD = struct.Struct(">7I")

Parameters = dict[str, str | list[str]]  # one with a list is said once for each

# virDomainMigrateFlags
LIVE, PEER2PEER, PAUSED, NON_SHARED_DISK, CHANGE_PROTECTION = 1, 1 << 1, 1 << 5, 1 << 6, 1 << 8
UNSAFE, ABORT_ON_ERROR, AUTO_CONVERGE, POSTCOPY = 1 << 9, 1 << 12, 1 << 13, 1 << 15
_MAY_DIFFER = CHANGE_PROTECTION | ABORT_ON_ERROR | AUTO_CONVERGE | PEER2PEER


def flags_of(mode: MigrationMode) -> int:
    """UNSAFE: libvirt knows only some file systems as shared, and the target has linked the very file. It takes no
    PAUSED beside POSTCOPY: there the target's filter adds that."""
    disk, arrival = NON_SHARED_DISK if mode.block else UNSAFE, POSTCOPY if mode.post_copy else PAUSED
    disk |= NON_SHARED_DISK if mode.blanks else 0
    return LIVE | PEER2PEER | ABORT_ON_ERROR | disk | arrival


class Message(NamedTuple):
    program: int
    version: int
    procedure: int
    kind: int
    serial: int
    status: int
    body: bytes

    def encoded(self) -> bytes:
        return _HEAD.pack(_HEAD.size + len(self.body), *self[:6]) + self.body


class Filtered:
    """An end whose messages each pass `look` as they are read, which returns what goes on or raises NotAllowed."""

    def __init__(self, end: End, look: Callable[[Message], Message]) -> None:
        self._end, self._look, self._waiting = end, look, bytearray()

    def recv(self) -> bytes:
        if not self._fill(4):
            return b""
        length = int.from_bytes(self._waiting[:4])
        if not _HEAD.size <= length <= MOST_BYTES:
            raise NotAllowed(f"a migration message has an invalid length ({length} bytes)")
        if not self._fill(length):
            return b""
        whole = bytes(self._waiting[:length])
        del self._waiting[:length]
        return self._look(Message._make((*_HEAD.unpack_from(whole)[1:], whole[_HEAD.size :]))).encoded()

    def send(self, data: bytes) -> None:
        self._end.send(data)

    def end(self) -> None:
        self._end.end()

    def close(self, error: BaseException | None = None) -> None:
        self._end.close(error)

    def _fill(self, length: int) -> bool:
        while len(self._waiting) < length:
            if not (piece := self._end.recv()):
                return False
            self._waiting += piece
        return True


class TargetFilter:
    """For what the source says: one Prepare, then one Finish, of the domain `name`. `prepare` gets the source's XML
    and cookie and returns the target's own parameters and the cookie; `finish` gets and returns the cookie. Unless
    it `may_run` by then, the guest stays paused at its Finish."""

    def __init__(
        self,
        name: str,
        prepare: Callable[[bytes, bytes], tuple[Parameters, bytes]],
        finish: Callable[[bytes], bytes],
        mode: MigrationMode,
        may_run: Callable[[], bool] = lambda: False,
    ) -> None:
        self._flags, self._may_run = flags_of(mode), may_run
        self._name, self._prepare, self._finish = name, prepare, finish
        self._due = [OPEN, PREPARE, FINISH]

    def __call__(self, message: Message) -> Message:
        head = (message.program, message.version, message.kind, message.status)
        if head == (KEEPALIVE, 1, MESSAGE, 0) and not message.body:
            return message
        if head == (REMOTE, 1, CALL, 0) and _PLAIN.get(message.procedure) == len(message.body):
            return message
        if head != (REMOTE, 1, CALL, 0) or [message.procedure] != self._due[:1]:
            raise NotAllowed(f"libvirt's procedure {message.procedure} is not expected at this point of the migration")
        if self._due.pop(0) == OPEN:
            return message._replace(body=_number(1) + _opaque(b"qemu:///system") + _number(0))
        reader = _Reader(message.body)
        theirs, cookie, flags = reader.parameters(), reader.opaque(), reader.number()
        if flags | _MAY_DIFFER != self._flags | _MAY_DIFFER:
            raise NotAllowed(f"the flags {flags:#x} do not match the requested migration")
        if message.procedure == PREPARE:
            ours, cookie = self._prepare(theirs.get(b"destination_xml", b""), cookie)
            end = b""
        else:
            ours, cookie = {"destination_name": self._name}, self._finish(cookie)
            end = _number(min(1, reader.number()))  # whether the source has given up
            flags |= 0 if self._may_run() else PAUSED
        return message._replace(body=_parameters(ours) + _opaque(cookie) + _number(flags) + end)


def of_source(message: Message, finishing: Callable[[], None]) -> Message:
    """For what this host's own libvirtd says. Its Finish waits for `finishing`."""
    if (message.program, message.kind, message.procedure) == (REMOTE, CALL, FINISH):
        finishing()
    return message


def of_target(message: Message, cookie: Callable[[bytes], bytes], finished: Callable[[], None]) -> Message:
    """For what the target answers. `finished` is called where it says that it has the whole guest."""
    if message.kind not in (REPLY, MESSAGE):
        raise NotAllowed(f"a message of kind {message.kind} is not a valid reply in a migration")
    if (message.program, message.kind, message.status) == (REMOTE, REPLY, 0):
        if message.procedure == PREPARE:  # without its address: the source has its own
            return message._replace(body=_opaque(cookie(_Reader(message.body).opaque())) + _number(0))
        if message.procedure == FINISH:
            finished()
    return message


class _Reader:
    def __init__(self, body: bytes) -> None:
        self._body, self._at = body, 0

    def number(self) -> int:
        return int.from_bytes(self._take(4))

    def opaque(self) -> bytes:
        length = self.number()
        return self._take(length + -length % 4)[:length]

    def parameters(self) -> dict[bytes, bytes]:
        """Those that are texts."""
        found = {}
        if (count := self.number()) > MOST_PARAMETERS:
            raise NotAllowed(f"{count} parameters are too many for a migration")
        for _ in range(count):
            name, kind = self.opaque(), self.number()
            if kind == _STRING:
                found[name] = self.opaque()
            elif kind in _NUMBER_BYTES:
                self._take(_NUMBER_BYTES[kind])
            else:
                raise NotAllowed(f"a parameter has the unknown type {kind}")
        return found

    def _take(self, length: int) -> bytes:
        self._at += length
        if self._at > len(self._body):
            raise NotAllowed("a migration message is truncated")
        return self._body[self._at - length : self._at]


def _number(value: int) -> bytes:
    return value.to_bytes(4)


def _opaque(value: bytes) -> bytes:
    return _number(len(value)) + value + bytes(-len(value) % 4)


def _parameters(given: Parameters) -> bytes:
    texts = [(name, text) for name, some in given.items() for text in ([some] if isinstance(some, str) else some)]
    each = (_opaque(name.encode()) + _number(_STRING) + _opaque(text.encode()) for name, text in texts)
    return _number(len(texts)) + b"".join(each)
