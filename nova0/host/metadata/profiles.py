"""Serves the guests that have an instance profile: it fetches their keys, and relays their AWS requests."""

from __future__ import annotations

import json
import logging
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedReader
from weakref import WeakValueDictionary

from gevent.lock import Semaphore

from nova0.mesh.bus import Bus
from nova0.mesh.errors import Busy, MeshError, StreamBroken
from nova0.mesh.surface import CONTROLLER
from nova0.objects.instance import Instance
from nova0.relay import BufferedEnd, SocketEnd, relay
from nova0.rpcapi.conductor import ConductorAPI

LOG = logging.getLogger(__name__)
DIRECTORY = "latest/meta-data/iam"
MAX_CONCURRENT = 16  # A project can have this many calls of each kind in progress on one host. Others wait.
WAIT_S, IDLE_S = 30.0, 600.0
_UNAVAILABLE = (
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/xml\r\nConnection: close\r\n\r\n"
    b"<Error><Code>ServiceUnavailable</Code><Message>The controller is busy or unreachable.</Message></Error>"
)


class Profiles:
    def __init__(self, bus: Bus) -> None:
        self._bus, self._slots = bus, WeakValueDictionary[tuple[str, str], Semaphore]()

    def files(self, instance: Instance) -> dict[str, bytes]:
        """Return the files below DIRECTORY. The keys are never stored on the host. Raise MeshError."""
        with self._slot(instance, "keys"):
            keys = self._bus.stub(ConductorAPI).instance_keys(instance.uuid)
        if keys is None:
            return {}
        contents = {
            "info": {"InstanceProfileArn": keys.profile_arn, "InstanceProfileId": keys.profile_id},
            f"security-credentials/{keys.role_name}": {
                "Type": "AWS-HMAC",
                "AccessKeyId": keys.access_key,
                "SecretAccessKey": keys.secret_key,
                "Token": keys.token,
                "Expiration": _timestamp(keys.expires_at),
            },
        }
        common = {"Code": "Success", "LastUpdated": _timestamp(keys.issued_at)}
        return {  # Shell scripts depend on AWS's layout of this JSON.
            f"{DIRECTORY}/{name}": json.dumps(common | one, indent=2, separators=(",", " : ")).encode()
            for name, one in contents.items()
        }

    def forward(self, instance: Instance, head: bytes, rest: BufferedReader, connection: socket.socket) -> None:
        """Relay a request whose head was already read, and its response. The connection cannot be used again."""
        stream = None
        try:
            with self._slot(instance, "request"):
                ticket = self._bus.stub(ConductorAPI).open_aws_request(instance.uuid)
                stream = self._bus.open_stream(ticket, roles=(CONTROLLER,))
                connection.settimeout(None)
                relay(BufferedEnd(SocketEnd(connection, "the guest", StreamBroken), rest, head), stream, IDLE_S)
        except (MeshError, OSError) as error:
            LOG.debug("an AWS request of %s failed: %s", instance.uuid, error)
            if stream is None:
                connection.sendall(_UNAVAILABLE)

    @contextmanager
    def _slot(self, instance: Instance, kind: str) -> Iterator[None]:
        slots = self._slots.setdefault((instance.project_id, kind), Semaphore(MAX_CONCURRENT))
        if not slots.acquire(timeout=WAIT_S):
            raise Busy("the project has too many requests in progress")
        try:
            yield
        finally:
            slots.release()


def _timestamp(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
