"""Connects an API worker on another machine to the leader.

Both machines are certified controllers. Even so, their messages can contain only data classes, and the worker can call
only the services that the OpenStack APIs need.
"""

from __future__ import annotations

import dataclasses
import io
import os
import pickle
import socket
import sys
from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import Any

import gevent
import msgspec

from nova0.controller.auth.tokens import GENERATION_BYTES, Tokens
from nova0.controller.db.changes.batch import Batch
from nova0.controller.db.store import Store
from nova0.controller.services import Services
from nova0.mesh.errors import MeshError, NotAllowed, StreamBroken
from nova0.mesh.streams.stream import Stream
from nova0.processes.api_workers.channel import Channel
from nova0.processes.api_workers.shared import ForWorker
from nova0.relay import SocketEnd, relay
from nova0.system.threads import OnLoop

_SERVICES = {
    "guests": "console_log console_kinds diagnostics networks_changed update_metadata",
    "hosts": "all evicted",
    "store": "publish reached",
    "changes": "take_in",
    "long_poll": "wait",
    "tokens": "forget",
}
_DATA_CLASSES = (Exception, Enum, msgspec.Struct, Batch, tuple)


def channel_over(stream: Stream) -> Channel:
    """Return a channel that ends with the stream."""
    near, far = socket.socketpair()

    def carry() -> None:
        with suppress(MeshError, TimeoutError):
            relay(stream, SocketEnd(far, "the API worker", StreamBroken))

    gevent.spawn(carry)
    return Channel(near, lambda body: _DataUnpickler(io.BytesIO(body)).load())


class _DataUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        found = vars(sys.modules[module]).get(name) if module in sys.modules else None
        if (module, name) == ("msgspec._utils", "rebuild"):  # Structs with keyword-only fields are pickled through it.
            return _struct
        if (module, name) == ("builtins", "getattr"):  # Python 3.11 pickles the members of enums through it.
            return _member
        if isinstance(found, type):
            is_data = issubclass(found, _DATA_CLASSES) or dataclasses.is_dataclass(found)
            if (module.startswith("nova0.") and is_data) or (module == "builtins" and issubclass(found, Exception)):
                return found
        raise pickle.UnpicklingError(f"{module}.{name} is not a data class")


def _struct(kind: Any, fields: dict[str, Any]) -> Any:
    if not (isinstance(kind, type) and issubclass(kind, msgspec.Struct)):
        raise pickle.UnpicklingError("only a Struct can be rebuilt from its fields")
    return kind(**fields)


def _member(kind: Any, name: str) -> Any:
    if not (isinstance(kind, type) and issubclass(kind, Enum)):
        raise pickle.UnpicklingError("only the members of enums can be named")
    return kind[name]


class ForRemoteWorker:
    """The part of ForWorker that another machine may call."""

    def __init__(self, services: Services) -> None:
        self._held = held = ForWorker(services)
        self.begin_trace, self.end_trace, self.release = held.begin_trace, held.end_trace, held.release
        self.begin_attempt, self.end_attempt = held.begin_attempt, held.end_attempt

    def service(self, name: str, method: str, /, *args: Any, **options: Any) -> Any:
        if method not in _SERVICES.get(name, "").split():
            raise NotAllowed(f"an API machine may not call {name}.{method}")
        return self._held.service(name, method, *args, **options)


class UncachedTokens(Tokens):
    """Looks up every token, because another machine can revoke it. Changes also invalidate the leader's cache."""

    def __init__(self, store: Store, state_dir: Path, channel: Channel) -> None:
        super().__init__(store, state_dir)
        self._channel, self._on_loop = channel, OnLoop()

    def generation(self) -> bytes:
        return os.urandom(GENERATION_BYTES)

    def forget(self) -> None:
        self._on_loop(self._channel.call, "service", "tokens", "forget")
