"""The interface to one physical machine, which each bare-metal driver implements."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Literal, TypeVar

import gevent
import msgspec

from nova0.config import CONF
from nova0.host.virt.baremetal.http_server import HttpServer
from nova0.objects.fields import Count, Mac, Name, one_line
from nova0.objects.nodes import Enrolment

T = TypeVar("T")
RETRY_TIMEOUT_S = 30.0
POLL_INTERVAL_S = 1.0
MAX_MESSAGE = 500

PowerAction = Literal["on", "off", "shutdown"]


class MachineError(Exception):
    """An action on a machine failed. Tenants may see the message, so it contains no credentials."""


class TemporaryError(MachineError):
    """The BMC or Ironic is unreachable or busy, so the same request may succeed later."""


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the hardware that a machine reports. Build it with `msgspec.convert`, which validates the values."""

    id: Annotated[Name, msgspec.Meta(min_length=1)]  # It is the same under every address of the machine.
    macs: Annotated[tuple[Mac, ...], msgspec.Meta(max_length=256)]
    cpus: Count
    memory_mb: Count


@dataclass(frozen=True, kw_only=True)
class Payload:
    """The files that a deploy writes to the machine's disk."""

    server: str
    image: Path  # It is a raw image of a whole disk.
    image_sha256: str
    config_drive: Path


class Machine(ABC):
    """Every method may block its greenlet, and raises MachineError."""

    def __init__(self, enrolment: Enrolment, http: HttpServer, directory: Path) -> None:
        """`directory` is the driver's private part of the state directory."""
        self.enrolment, self.http, self.directory = enrolment, http, directory

    @abstractmethod
    def identify(self, *, is_new: bool) -> Facts:
        """Check that the driver can manage the machine, without changing it. `is_new`: it is not enrolled yet."""

    @abstractmethod
    def is_on(self) -> bool:
        """Read the power state. A machine that is still powering off counts as on."""

    @abstractmethod
    def request_power(self, action: PowerAction) -> None:
        """Request a power change, and return without waiting for it."""

    @abstractmethod
    def deploy(self, payload: Payload, check: Callable[[], None]) -> int:
        """Write the payload to a disk and leave the machine off. Whatever `check` raises ends the deploy.

        Return the number of disks that a later wipe must find, or 0 if it is unknown."""

    @abstractmethod
    def wipe(self, disks: int) -> None:
        """Erase all disks and leave the machine off. Fail if fewer than `disks` are found."""

    def halt(self, server: str) -> None:
        """Make sure that a server that is being deleted no longer runs."""
        self.set_power(on=False)

    def set_power(self, *, on: bool) -> None:
        """Switch the machine on or off if necessary, and wait until it reports that state."""
        is_requested = False

        def has_state() -> bool:
            nonlocal is_requested
            if not is_requested and self.is_on() != on:
                self.request_power("on" if on else "off")
            is_requested = True
            return self.is_on() == on

        with step("powering on" if on else "powering off"):
            poll(has_state, CONF.baremetal.power_timeout_s)

    def error(self, message: str, kind: type[MachineError] = MachineError) -> MachineError:
        """Return an error for a message that may quote another machine, which may have quoted the password."""
        if self.enrolment.password:
            message = message.replace(self.enrolment.password, "***")
        return kind(one_line(message)[:MAX_MESSAGE])


@contextmanager
def step(name: str) -> Iterator[None]:
    """Name the step in every MachineError or OSError of the block."""
    try:
        yield
    except (MachineError, OSError) as error:
        raise MachineError(f"{name}: {error}") from None


def poll(is_done: Callable[[], bool], timeout_s: float) -> None:
    """Call `is_done` until it returns True. A TemporaryError ends the wait only after the timeout."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            if is_done():
                return
            reason = f"timed out after {timeout_s:g} s"
        except TemporaryError as error:
            reason = f"{error} (tried for {timeout_s:g} s)"
        if time.monotonic() > deadline:
            raise MachineError(reason)
        gevent.sleep(POLL_INTERVAL_S)


def retry(action: Callable[[], T]) -> T:
    """Return the result of `action`, and repeat it after a TemporaryError for up to RETRY_TIMEOUT_S."""
    results: list[T] = []

    def has_result() -> bool:
        results.append(action())
        return True

    poll(has_result, RETRY_TIMEOUT_S)
    return results[0]
