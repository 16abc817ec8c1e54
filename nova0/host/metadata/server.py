"""The metadata service at 169.254.169.254 and fe80::a9fe:a9fe: a listener in each network's namespace.

Who asks is known by network and source address (anti-spoofing holds it true). Answers come from this
host's own records, so they go on while the controller is down. No devices may enter.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Protocol

from gevent import pywsgi, socket
from gevent.pool import Pool

from nova0.host.metadata import vendor_data
from nova0.host.metadata.profiles import DIRECTORY as IAM
from nova0.host.metadata.profiles import Profiles
from nova0.host.metadata.tokens import SOCKET, Tokens
from nova0.mesh.errors import MeshError
from nova0.objects import metadata
from nova0.objects.instance import Instance
from nova0.objects.instance_profile import is_signed
from nova0.rpcapi.conductor import MOST_PASSWORD

LOG = logging.getLogger(__name__)
AT_ONCE = 64  # requests of one network worked on; more wait, so that a guest can't exhaust the host
SLOW_S = 10.0  # a guest that says nothing for so long is hung up on
SEED_BYTES = 512
PASSWORD = [f"openstack/{version}/password" for version in metadata.OPENSTACK_VERSIONS]

Lookup = Callable[[str, str], Instance | None]  # (network id, source address)


class Place(Protocol):
    """Where a listener is made; another `identity` is another place."""

    identity: int

    def socket(self, family: int = ...) -> socket.socket: ...


class MetadataServer:
    """`lookup` finds the instance that asks."""

    def __init__(self, host: str, lookup: Lookup, port: int = 80, address: str = "169.254.169.254") -> None:
        self.host, self._lookup, self._port, self._address = host, lookup, port, address
        self.keep_password: Callable[[str, str], bool] = lambda uuid, encrypted: False  # set by who can keep one
        self.profiles: Profiles | None = None
        self._tokens = Tokens()
        self._listeners: dict[str, _Server] = {}
        self.refused: dict[str, str] = {}  # network -> why it can't be listened for

    def serve(self, network_id: str, place: Place | None) -> tuple[str, int]:
        """Answer guests of the network from its namespace (None: from the machine, for tests); returns where.
        Idempotent. What keeps it from listening is told in the log, and it is tried again at the
        next call: a network without metadata is better than none."""
        known = self._listeners.get(network_id)
        identity = place.identity if place is not None else 0
        if known is not None and known.place == identity:
            return self._address, known.address[1]
        refused_before = self.refused.get(network_id)
        self.stop(network_id)  # a namespace that was made again is another one
        try:
            listener = self._listener(place)
        except OSError as error:
            why = f"cannot listen on {self._address} port {self._port} ({error})"
            if refused_before != why:
                LOG.error("%s: metadata service of network %s: %s; retrying", self.host, network_id, why)
            self.refused[network_id] = why
            return ("", 0)
        server = _Server(
            listener,
            self._application(network_id),
            handler_class=_Handler,
            spawn=Pool(AT_ONCE),
            environ={"SERVER_NAME": self._address},  # else DNS is asked for it: ten seconds where none answers
            log=None,
            error_log=LOG,
        )
        server.place, server.profiles = identity, self.profiles
        server.instance_at = lambda address: self._instance_at(network_id, address)
        server.start()
        self._listeners[network_id] = server
        return self._address, listener.getsockname()[1]

    def stop(self, network_id: str) -> None:
        self.refused.pop(network_id, None)
        server = self._listeners.pop(network_id, None)
        if server is not None:
            server.stop(timeout=1)

    def close(self) -> None:
        for network_id in list(self._listeners):
            self.stop(network_id)

    def _listener(self, place: Place | None) -> socket.socket:
        """In a namespace at every address, of both families where the kernel has them: its rules say which are
        reached."""
        both = place is not None and os.path.exists("/proc/net/if_inet6")
        family = socket.AF_INET6 if both else socket.AF_INET
        listener = place.socket(family) if place is not None else socket.socket(family, socket.SOCK_STREAM)
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if both:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            listener.bind(("::" if both else self._address, self._port))
            listener.listen(128)
        except OSError:
            listener.close()
            raise
        return listener

    def _instance_at(self, network_id: str, address: str) -> Instance | None:
        return self._lookup(network_id, address.removeprefix("::ffff:").partition("%")[0])

    def _application(self, network_id: str) -> Callable[..., Iterable[bytes]]:
        def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
            instance = self._instance_at(network_id, environ["REMOTE_ADDR"])
            more: list[tuple[str, str]] = []
            if instance and (intercepted := self._tokens.intercept(instance, environ)):
                (status, body, more), kind = intercepted, "text/plain"
            elif instance and environ["REQUEST_METHOD"] == "POST" and environ["PATH_INFO"].strip("/") in PASSWORD:
                status, kind, body = self._posted(instance, environ["wsgi.input"].read(MOST_PASSWORD + 1))
            else:
                status, kind, body = answer(instance, environ["REQUEST_METHOD"], environ["PATH_INFO"], self.profiles)
            headers = [("Content-Type", kind), ("Content-Length", str(len(body))), *more]
            if status.startswith("405"):
                headers.append(("Allow", "GET, HEAD"))
            start_response(status, headers)
            return [] if environ["REQUEST_METHOD"] == "HEAD" else [body]

        return application

    def _posted(self, instance: Instance, body: bytes) -> tuple[str, str, bytes]:
        encrypted = b"".join(body.split())
        if len(body) > MOST_PASSWORD or not re.fullmatch(rb"[A-Za-z0-9+/=]+", encrypted):
            return "400 Bad Request", "text/plain", b"a password is up to %d characters of base64\n" % MOST_PASSWORD
        try:
            if instance.encrypted_password or not self.keep_password(instance.uuid, encrypted.decode()):
                return "409 Conflict", "text/plain", b"a password is kept already\n"
        except MeshError:
            return "503 Service Unavailable", "text/plain", b"it can't be kept now: try again\n"
        return "200 OK", "text/plain", b""


def answer(
    instance: Instance | None, method: str, path: str, profiles: Profiles | None = None
) -> tuple[str, str, bytes]:
    """Status, content type and body for one request of `instance` (None: nobody we know)."""
    path = "/".join(part for part in path.split("/") if part)
    if instance is None:
        return "404 Not Found", "text/plain", b"no server of this network has your address\n"
    if method not in ("GET", "HEAD"):
        return "405 Method Not Allowed", "text/plain", b"metadata is read only\n"
    if path in PASSWORD:
        return "200 OK", "text/plain", instance.encrypted_password.encode()
    files = metadata.tree(instance, os.urandom(SEED_BYTES), vendor_data.configured())
    if profiles and instance.metadata_options.has_profile and (path.startswith(IAM) or f"{path}/iam" == IAM):
        try:
            files |= profiles.files(instance)
        except MeshError:
            if path.startswith(IAM):
                return "503 Service Unavailable", "text/plain", b"the controller is busy or unreachable\n"
    if path in files:
        return "200 OK", _kind(path), files[path]
    listed = metadata.listing(instance, files, path)
    if listed is None:
        return "404 Not Found", "text/plain", f"/{path} was not found\n".encode()
    return "200 OK", "text/plain; charset=utf-8", listed


def _kind(path: str) -> str:
    if path.endswith(".json"):
        return "application/json"
    return "application/octet-stream" if path.endswith(("user_data", "user-data")) else "text/plain; charset=utf-8"


class _Handler(pywsgi.WSGIHandler):
    """What a guest does not finish, or says wrong, is no fault of ours: it fills no log."""

    def get_environ(self) -> Any:
        return super().get_environ() | {SOCKET: self.socket}

    def handle_one_response(self) -> None:
        """Relay a signed request of a guest with an instance profile to the AWS APIs, and answer any other here."""
        is_aws = is_signed(self.headers.get("Authorization", ""), self.environ["QUERY_STRING"])
        instance = self.server.instance_at(self.client_address[0]) if is_aws and self.server.profiles else None
        if instance is None or not instance.metadata_options.has_profile:
            super().handle_one_response()
            return
        self.close_connection = True
        lines = (self.requestline, *map(": ".join, self.headers.raw_items()), "", "")
        with suppress(OSError):
            self.server.profiles.forward(instance, "\r\n".join(lines).encode("latin-1"), self.rfile, self.socket)

    def log_request(self) -> None:
        LOG.debug("%s %s", self.client_address, self.requestline)

    def log_error(self, msg: str, *args: Any) -> None:
        LOG.debug(msg, *args)

    def _handle_client_error(self, ex: Exception) -> Any:
        if isinstance(ex, OSError):
            return LOG.debug("%s: %s", self.client_address, ex)  # None: hung up on
        return super()._handle_client_error(ex)

    def handle_error(self, t: type[BaseException], v: BaseException, tb: Any) -> None:
        if issubclass(t, OSError):
            self.close_connection = True
            LOG.debug("%s: %s", self.client_address, v)
        else:
            super().handle_error(t, v, tb)


class _Server(pywsgi.WSGIServer):
    place = 0  # identity of the namespace it listens in
    profiles: Profiles | None
    instance_at: Callable[[str], Instance | None]

    def handle(self, sock: Any, address: Any) -> None:
        sock.settimeout(SLOW_S)
        # Headers and body are separate writes. On a reused connection, the body would wait 40 ms for a delayed ACK.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        super().handle(sock, address)
