"""Saves and loads the state of a guest's CPUs and devices, without its memory, through QEMU's monitor."""

from __future__ import annotations

import json
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import gevent

from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.domain.backup import OnDomain
from nova0.host.virt.libvirt.migration import sockets
from nova0.objects.errors import DriverError

MAX_STATE_BYTES = 64 << 20  # The state includes the video memory and the ROMs.
TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.002


def save(on_domain: OnDomain, path: Path, owner: Owner) -> bytes:
    """Pause a template and return its state. `path` is for a temporary socket. Raise DriverError or OSError."""

    def begin(domain: Any) -> None:
        domain.suspend()
        _skip_memory(domain, True)
        execute(domain, "migrate", uri=f"unix:{path}")

    state = bytearray()
    with sockets.listen(path, owner) as listener, gevent.Timeout(TIMEOUT_S, _timed_out("saving")):
        on_domain(begin)
        with listener.accept()[0] as connection:
            while piece := connection.recv(1 << 20):
                state += piece
                if len(state) > MAX_STATE_BYTES:
                    raise DriverError(f"the device state is larger than {MAX_STATE_BYTES >> 20} MiB")
    _await_completion(on_domain, "saving")
    return bytes(state)


def load(on_domain: OnDomain, path: Path, owner: Owner, state: bytes) -> None:
    """Load a template's state into a new clone, which stays paused. QEMU listens at `path` for the transfer."""

    def begin(domain: Any) -> None:
        _skip_memory(domain, True)
        execute(domain, "migrate-incoming", uri=f"unix:{sockets.checked(path)}")

    on_domain(begin)
    with closing(sockets.connect(path, "device state", owner)) as connection:
        with gevent.Timeout(TIMEOUT_S, _timed_out("loading")):
            connection.send(state)
        _await_completion(on_domain, "loading")
    on_domain(lambda domain: _skip_memory(domain, False))  # libvirt does not know this setting, and would not reset it.


def execute(domain: Any, command: str, **arguments: object) -> Any:
    """Run a QMP command on a native thread and return its result. Raise DriverError or libvirtError."""
    import libvirt_qemu

    answer = json.loads(
        libvirt_qemu.qemuMonitorCommand(domain, json.dumps({"execute": command, "arguments": arguments}), 0)
    )
    if "error" in answer:
        raise DriverError(f"QEMU refused {command}: {answer['error']!a:.200}")
    return answer.get("return")


def _skip_memory(domain: Any, state: bool) -> None:
    execute(domain, "migrate-set-capabilities", capabilities=[{"capability": "x-ignore-shared", "state": state}])


def _await_completion(on_domain: OnDomain, doing: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while (status := on_domain(lambda domain: execute(domain, "query-migrate")).get("status")) != "completed":
        if status in ("failed", "cancelled"):
            raise DriverError(f"{doing} the device state failed")
        if time.monotonic() > deadline:
            raise _timed_out(doing)
        gevent.sleep(POLL_INTERVAL_S)  # libvirt forwards no events of a migration that it did not start.


def _timed_out(doing: str) -> DriverError:
    return DriverError(f"{doing} the device state took more than {TIMEOUT_S:g} s")
