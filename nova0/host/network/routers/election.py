"""Which host answers for an external address. Hosts settle it by ARP on the external network, without the controller.

A host takes an address when three requests for it stay unanswered, and announces it from then on. Its requests and
announcements carry a generation in the padding of the frame: a holder gives way to a higher one, and to anybody who
answers and is no host of nova0's. The kernel answers for what is held, so a holder whose agent is dead keeps it.
"""

from __future__ import annotations

import _socket
import contextlib
import fcntl
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, Protocol

PROBES, PROBE_S = 3, 0.1
SILENCE_S = 4.0  # without an announcement, after which the first standby asks
RETRY_S = (0.2, 3.0)  # first and longest pause after a request that was answered
_ARP = struct.Struct("!6s6sHHHBBH6s4s6s4s")
_TRAILER, _MAGIC = struct.Struct("!4sQ"), b"n0ra"
_MOST = 2000  # frames read at once
_GET_FLAGS, _RUNNING = 0x8913, 0x40  # SIOCGIFFLAGS, IFF_RUNNING


@dataclass(frozen=True)
class Claim:
    """An address that this host would hold. `wait_s`: how long it listens before it first asks; `every_s`: between its
    announcements."""

    generation: int
    wait_s: float
    every_s: float


class Frame(NamedTuple):
    """ARP of another machine. `generation`: None unless it is a host's request or announcement."""

    mac: str
    sender: str
    target: str
    generation: int | None


class Link(Protocol):
    mac: str

    def is_up(self) -> bool: ...
    def frames(self) -> Iterator[Frame]: ...
    def send(self, target: str, generation: int, announce: bool) -> None: ...


class ArpLink:
    """A device of the host, on which it has the address `own`. Raises OSError."""

    def __init__(self, device: str, own: str) -> None:
        self.device, self.own = device, own
        self._socket = _socket.socket(_socket.AF_PACKET, _socket.SOCK_RAW | _socket.SOCK_CLOEXEC, 0)
        self._socket.setblocking(False)
        try:
            self._socket.bind((device, 0x0806))
        except OSError:
            self._socket.close()
            raise
        self._mac = self._socket.getsockname()[4]
        self.mac = self._mac.hex(":")

    def is_up(self) -> bool:
        try:
            answer = fcntl.ioctl(self._socket.fileno(), _GET_FLAGS, struct.pack("16s24x", self.device.encode()))
        except OSError:
            return False
        return bool(struct.unpack_from("H", answer, 16)[0] & _RUNNING)

    def frames(self) -> Iterator[Frame]:
        for _ in range(_MOST):
            try:
                data = self._socket.recv(128)
            except OSError:  # nothing waits, or the device went down
                return
            if len(data) >= _ARP.size:
                *_, mac, sender, _, target = _ARP.unpack_from(data)
                magic, generation = _TRAILER.unpack_from(data.ljust(60, b"\0"), _ARP.size)
                if mac != self._mac:
                    ends = _socket.inet_ntoa(sender), _socket.inet_ntoa(target)
                    yield Frame(mac.hex(":"), *ends, generation if magic == _MAGIC else None)

    def send(self, target: str, generation: int, announce: bool) -> None:
        """A request comes from the host's own address: for one from nobody's (RFC 5227) no kernel is a proxy."""
        sender = _socket.inet_aton(target if announce else self.own)
        head = (b"\xff" * 6, self._mac, 0x0806, 1, 0x0800, 6, 4, 1)
        frame = _ARP.pack(*head, self._mac, sender, bytes(6), _socket.inet_aton(target))
        with contextlib.suppress(OSError):  # as a frame that is lost; `is_up` tells of a device that is down
            self._socket.send((frame + _TRAILER.pack(_MAGIC, generation)).ljust(60, b"\0"))

    def close(self) -> None:
        self._socket.close()


@dataclass
class _State:
    claim: Claim
    due: float
    held: bool = False
    sent: int = 0  # requests in a row that nobody answered; while it is held, announcements
    retry_s: float = RETRY_S[0]
    answered_by: str = ""


class Election:
    """The claims of this host on one link. `clock`: seconds."""

    def __init__(self, link: Link, clock: Callable[[], float]) -> None:
        self.link, self._clock = link, clock
        self._states: dict[str, _State] = {}

    @property
    def held(self) -> set[str]:
        return {address for address, state in self._states.items() if state.held}

    @property
    def taken(self) -> dict[str, str]:
        """Address -> the MAC that keeps answering for it, and announces nothing."""
        return {ip: one.answered_by for ip, one in self._states.items() if one.retry_s == RETRY_S[1] and not one.held}

    def claim(self, claims: dict[str, Claim], held: set[str]) -> None:
        """These and no others from now on. `held`: those of the new ones that the kernel already answers for."""
        now, known = self._clock(), self._states
        self._states = {}
        for address, claim in claims.items():
            state = known.get(address) or _State(claim, now + (0 if address in held else claim.wait_s), address in held)
            if state.claim.generation != claim.generation and (state.held or not claim.wait_s):
                state.due, state.sent = now + (0 if state.held else PROBE_S), 0
            state.claim, self._states[address] = claim, state

    def step(self) -> None:
        """Read what others sent, and send what is due; every PROBE_S."""
        now = self._clock()
        for frame in self.link.frames():
            if state := self._states.get(frame.sender):
                self._another_has_it(state, frame, now)
            elif frame.generation is not None and (state := self._states.get(frame.target)):
                self._another_asks(state, frame, now)
        up = self.link.is_up()
        for address, state in self._states.items():
            if not up:  # without a cable nobody answers
                self._stand_by(state, now + state.claim.wait_s)
            elif now >= state.due:
                if not state.held and state.sent >= PROBES:
                    state.held, state.sent, state.retry_s = True, 0, RETRY_S[0]
                    continue  # announced with the next step, when the kernel answers for it
                self.link.send(address, state.claim.generation, announce=state.held)
                state.sent += 1
                state.due = now + (state.claim.every_s if state.held and state.sent >= PROBES else PROBE_S * 0.9)

    def _another_has_it(self, state: _State, frame: Frame, now: float) -> None:
        if frame.generation is None:
            if state.held or state.sent:  # else it was somebody else who asked
                self._stand_by(state, now + state.retry_s)
                state.retry_s, state.answered_by = min(2 * state.retry_s, RETRY_S[1]), frame.mac
        elif self._gives_way(state, frame) or (not state.held and frame.generation == state.claim.generation):
            self._stand_by(state, now + max(state.claim.wait_s, SILENCE_S))
            state.retry_s = RETRY_S[0]
        elif state.held:
            state.due = now  # so that it gives way

    def _another_asks(self, state: _State, frame: Frame, now: float) -> None:
        """Of two that ask at once, one goes on. A holder is not displaced by its own generation."""
        higher = frame.generation is not None and frame.generation > state.claim.generation
        if higher or (not state.held and state.sent and self._gives_way(state, frame)):
            self._stand_by(state, now + max(state.claim.wait_s, SILENCE_S))

    def _gives_way(self, state: _State, frame: Frame) -> bool:
        return (frame.generation or 0, frame.mac) > (state.claim.generation, self.link.mac)

    @staticmethod
    def _stand_by(state: _State, until: float) -> None:
        state.held, state.sent, state.due = False, 0, until
