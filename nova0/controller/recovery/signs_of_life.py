"""Decides from a host's observations whether a guest that was restored from a backup has booted."""

from __future__ import annotations

import re
from typing import Literal

import msgspec

from nova0.objects import capabilities, oci
from nova0.objects.backup import SavedServer
from nova0.objects.backup_copy import Outcome
from nova0.objects.diagnostics import GuestCounters
from nova0.objects.host import GuestInfo
from nova0.objects.states import START_PENDING, PowerState

CONSOLE_BYTES = 64 << 10
CONTAINER_SETTLE_S = 30.0
MACHINE_SETTLE_S = 60.0  # A kernel can replay a journal and panic afterwards, so early writes prove nothing.
MIN_WRITTEN_BYTES = 1 << 20  # A boot loader writes a few sectors at most.
MIN_SYSTEM_BYTES = 2 << 20  # Loading a kernel takes more than this.
_LOGIN_PROMPT = re.compile(rb"(?:\A|[\r\n])(?:\S+ )?login:")
_PANIC = b"Kernel panic - not syncing"


class Expectation(msgspec.Struct, frozen=True, kw_only=True):
    """Describes the guest under test."""

    kind: Literal["machine", "container", "application"]
    was_running: bool
    loads_system_from_disk: bool  # This is false with a separate kernel image, or with a CD that the copy lacks.
    timeout_s: float

    @classmethod
    def of(cls, saved: SavedServer, timeout_s: float) -> Expectation:
        instance = saved.instance
        is_container = capabilities.vm_mode(instance.image_properties) == capabilities.CONTAINER
        return cls(
            kind="application" if oci.is_oci(instance.image_properties) else "container" if is_container else "machine",
            was_running=saved.runs and not instance.rescue,
            loads_system_from_disk=not (instance.origin.kernel or instance.medium),
            timeout_s=timeout_s,
        )


class Observation(msgspec.Struct, frozen=True, kw_only=True):
    """Holds what the host reports `elapsed_s` seconds after the guest's start."""

    elapsed_s: float
    guest: GuestInfo
    console: bytes
    counters: GuestCounters


def judge(expected: Expectation, seen: Observation) -> Outcome | None:
    """Return the result of a boot test, or None if the guest needs more time."""
    outcome = (_of_machine if expected.kind == "machine" else _of_container)(expected, seen)
    if outcome and outcome.result == "failed" and not expected.was_running:
        return Outcome("not tested", f"the server was not running normally when it was saved, and {outcome.detail}")
    return outcome


def _of_machine(expected: Expectation, seen: Observation) -> Outcome | None:
    read, written = seen.counters.disk_read_bytes or 0, seen.counters.disk_write_bytes or 0
    if _PANIC in seen.console or "kernel panicked" in seen.guest.reason:
        return Outcome("failed", "the guest's kernel panicked")
    if seen.guest.power_state != PowerState.RUNNING:
        return Outcome("not tested", "the guest stopped running before it showed a sign of life")
    if _LOGIN_PROMPT.search(seen.console):
        return Outcome("passed", "a login prompt appeared")
    if seen.counters.file_systems:
        return Outcome("passed", "the guest agent answered")
    if written >= MIN_WRITTEN_BYTES and seen.elapsed_s >= min(MACHINE_SETTLE_S, expected.timeout_s):
        return Outcome("passed", "the guest wrote to its disk and kept running")
    if seen.elapsed_s < expected.timeout_s:
        return None
    if expected.loads_system_from_disk and 0 < read < MIN_SYSTEM_BYTES:
        return Outcome("failed", f"the guest loaded no operating system from its disk in {expected.timeout_s:g} s")
    return Outcome("not tested", f"the guest showed no clear sign of life in {expected.timeout_s:g} s")


def _of_container(expected: Expectation, seen: Observation) -> Outcome | None:
    guest = seen.guest
    if guest.power_state == PowerState.RUNNING:
        if _LOGIN_PROMPT.search(seen.console) and expected.kind == "container":
            return Outcome("passed", "a login prompt appeared")
        if seen.elapsed_s >= min(CONTAINER_SETTLE_S, expected.timeout_s):
            return Outcome("passed", "the container's first process kept running")
        return None
    is_off = guest.power_state in (PowerState.SHUTDOWN, PowerState.CRASHED)
    # A host gives no reason for a guest that was lost when the host itself went down.
    if not is_off or not guest.reason or guest.by_person or guest.reason.startswith(START_PENDING):
        return Outcome("not tested", "the container was stopped before it showed a sign of life")
    if expected.kind == "application":
        return Outcome("not tested", "the application exited, possibly because the copy has no network and no shares")
    return Outcome("failed", "the container's init process exited")
