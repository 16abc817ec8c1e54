"""The HTTPS client with which a parent calls a cell. It limits the size and the duration of every response."""

from __future__ import annotations

import http.client
import select
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar
from urllib.parse import urlsplit

import gevent
import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.cells.tables import CellRow
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError
from nova0.controller.identity.credentials import Vault
from nova0.objects import fields

if TYPE_CHECKING:
    from nova0.websocket import WebSocket

T = TypeVar("T")
UPLINK = "/nova0/v1/uplink"
TOKEN_PREFIX = "cell-link:"  # noqa: S105 - The secret follows it.
MAX_RESPONSE_BYTES = 8 << 20
MAX_IDLE_CONNECTIONS = 4  # This limit applies to each cell.
IDLE_TIMEOUT_S = 30.0  # The API server closes an idle connection after 75 s.
CALL_TIMEOUT_S = 55.0  # A cell may take 45 s to answer a server action.
CHECK_INTERVAL_S = 1.0
_X509_V_FLAG_NO_CHECK_TIME = 0x200000  # The ssl module has no name for this flag of OpenSSL.

declare(
    [
        cfg.FloatOpt(
            "timeout_s",
            default=4.0,
            min=0.5,
            help="Seconds after which a cell that does not answer is considered unreachable.",
        )
    ],
    group="cells",
)

_idle: dict[tuple[str, str], list[tuple[float, http.client.HTTPConnection]]] = {}


class CellUnreachable(ApiError):
    """A cell gave no usable answer. It may have carried out the request. Only administrators may see `reason`."""

    def __init__(self, path: str, reason: str = "") -> None:
        message = f"Cell {path} is unreachable. Retry later, or use the API of that site."
        super().__init__(503, message, kind="CellUnreachable", headers={"Retry-After": "10"})
        self.path, self.reason = path, fields.one_line(reason)[:255]


class CellRefusal(ApiError):
    """A cell has refused a request, with this status."""


class Actor(NamedTuple):
    """The user for whom the parent makes a request. The cell gives that user the member role in one project."""

    project_id: str
    user_id: str
    request_id: str = ""


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes


class Link:
    """Calls one cell. With a store, a call ends as soon as the monitor reports that the cell is unreachable."""

    def __init__(self, cell: CellRow, secret: str, store: Store | None = None) -> None:
        self.name: str = cell.name
        self.watch: Callable[[], None] = lambda: None  # It is called during long requests, and may raise an error.
        self._cell, self._secret, self._store = cell, secret, store
        self._key = (cell.url, secret)

    @classmethod
    def of(cls, cell: CellRow, state_dir: Path, store: Store | None = None) -> Link:
        secret = Vault(state_dir).opened(cell.sealed_secret)
        if secret is None:
            raise CellUnreachable(cell.name, "the key that encrypts its credential is lost: add the cell again")
        return cls(cell, secret, store)

    @classmethod
    def to(cls, name: str, store: Store, state_dir: Path) -> Link:
        """Return the link to a cell. Raise CellUnreachable at once if it is known to be down."""
        cell = store.read(lambda: CellRow.one("name", name))
        if cell is None or not cell.is_up:
            raise CellUnreachable(name)
        return cls.of(cell, state_dir, store)

    def call(
        self, method: str, path: str, message: Any, result: type[T], actor: Actor | None = None, timeout_s: float = 0.0
    ) -> T:
        """Send a message and decode the answer. Raise CellRefusal or CellUnreachable."""
        body = None if message is None else msgspec.json.encode(message)
        response = self.checked(self.request(method, path, body, actor=actor, timeout_s=timeout_s))
        return self.decode(response.body or b"null", result)

    def decode(self, data: bytes, result: type[T]) -> T:
        try:
            return msgspec.json.decode(data, type=result)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise CellUnreachable(self.name, f"its answer is invalid: {error}") from None

    def checked(self, response: Response) -> Response:
        """Return a successful response, and raise the error of any other."""
        if response.status < 300:
            return response
        message = _message_of(response.body) or f"HTTP status {response.status}"
        if 400 <= response.status < 500 or response.status in (501, 507):
            status = response.status if response.status in http.client.responses else 400
            raise CellRefusal(status, f"Cell {self.name}: {message}")
        raise CellUnreachable(self.name, message)

    def request(
        self,
        method: str,
        path: str,
        body: bytes | Iterable[bytes] | None = None,
        *,
        actor: Actor | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float = 0.0,
    ) -> Response:
        """Make one request, which may take `timeout_s`, or CALL_TIMEOUT_S by default. Raise CellUnreachable."""
        all_headers = {"Content-Type": "application/json", **(headers or {}), **self._credentials(actor)}
        deadline = time.monotonic() + (timeout_s or CALL_TIMEOUT_S)
        exchange = gevent.spawn(self._try_exchange, method, path, body, all_headers)
        try:
            while not gevent.wait([exchange], timeout=max(0, min(CHECK_INTERVAL_S, deadline - time.monotonic()))):
                if time.monotonic() >= deadline:
                    raise CellUnreachable(self.name, "it did not answer in time")
                self._check()
            response: Response | ApiError = exchange.get()
            if isinstance(response, ApiError):
                raise response
        except CellUnreachable:
            for _, connection in _idle.pop(self._key, ()):
                connection.close()
            raise
        finally:
            exchange.kill()
        if response.status == 401:
            raise CellUnreachable(self.name, "it has revoked this cloud's credential: add the cell with a new token")
        if 300 <= response.status < 400 or not 200 <= response.status < 600:
            raise CellUnreachable(self.name, f"it answered with HTTP status {response.status}")
        return response

    def open_websocket(self, path: str, actor: Actor | None = None) -> tuple[WebSocket, socket.socket]:
        """Return a WebSocket and its connection, which the caller must close."""
        from nova0 import websocket  # The controller starts faster without its libraries.

        connection = None
        try:
            with gevent.Timeout(CALL_TIMEOUT_S, TimeoutError("it did not answer in time")):
                connection = self._connect()
                headers = self._credentials(actor) | {"Accept": "application/json"}
                opened = websocket.connect(connection, self._cell.tls_name, path, headers)
        except (OSError, websocket.Refused) as error:
            if connection:
                connection.close()
            if isinstance(error, websocket.Refused) and error.status != 401:
                self.checked(Response(max(error.status, 300), http.client.HTTPMessage(), error.body))
            raise CellUnreachable(self.name, str(error)) from None
        return opened, connection

    def _credentials(self, actor: Actor | None) -> dict[str, str]:
        if actor is None:
            return {"X-Auth-Token": TOKEN_PREFIX + self._secret}
        token = f"{TOKEN_PREFIX}{self._secret}:{actor.project_id}:{actor.user_id}"
        return {"X-Auth-Token": token, "X-OpenStack-Request-Id": actor.request_id}

    def _check(self) -> None:
        self.watch()
        if self._store and not self._store.read(lambda: CellRow.where("name = ? AND error IS NULL", self.name)):
            raise CellUnreachable(self.name)

    def _try_exchange(self, method: str, path: str, body: Any, headers: dict[str, str]) -> Response | ApiError:
        """Return an error instead of raising it, because gevent would print it."""
        connection = None
        try:
            connection = self._take_connection()
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            data = answer.read(MAX_RESPONSE_BYTES + 1)
            if len(data) > MAX_RESPONSE_BYTES or answer.length:
                return CellUnreachable(self.name, "its answer is incomplete or too large")
            if answer.isclosed() and not answer.will_close:
                idle = _idle.setdefault(self._key, [])
                idle.append((time.monotonic(), connection))
                connection = idle.pop(0)[1] if len(idle) > MAX_IDLE_CONNECTIONS else None
            return Response(answer.status, answer.headers, data)
        except ssl.SSLCertVerificationError as error:
            return CellUnreachable(self.name, f"its certificate is not trusted: {error.verify_message}")
        except (OSError, ValueError, http.client.HTTPException) as error:
            return CellUnreachable(self.name, getattr(error, "strerror", None) or str(error) or type(error).__name__)
        finally:
            if connection:
                connection.close()

    def _take_connection(self) -> http.client.HTTPConnection:
        idle = _idle.get(self._key, [])
        while idle:
            used_at, connection = idle.pop()
            poller = select.poll()
            poller.register(connection.sock, select.POLLIN)
            if time.monotonic() - used_at < IDLE_TIMEOUT_S and not poller.poll(0):
                return connection
            connection.close()
        connection = http.client.HTTPConnection(self._cell.tls_name, 443)
        connection.auto_open = 0  # It must never open a connection without TLS.
        connection.sock = self._connect()
        return connection

    def _connect(self) -> socket.socket:
        address = urlsplit(self._cell.url)
        plain = socket.create_connection((address.hostname, address.port or 443), CONF.cells.timeout_s)
        try:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            context = tls_context(self._cell.certificates, self._cell.uses_system_trust)
            connection = context.wrap_socket(plain, server_hostname=self._cell.tls_name)
        finally:
            plain.close()  # After a successful handshake, the TLS socket owns the descriptor.
        connection.settimeout(None)
        return connection


@lru_cache(256)
def tls_context(certificates: str, uses_system_trust: bool) -> ssl.SSLContext:
    """Return a context that trusts these PEM certificates. Raise ValueError or ssl.SSLError if they are invalid."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.load_verify_locations(cadata=certificates)
    if uses_system_trust:
        context.load_default_certs()
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    else:  # The link trusts the key of the cell's own CA, whose certificate has an end date in earlier releases.
        context.verify_flags |= _X509_V_FLAG_NO_CHECK_TIME
    return context


def _message_of(body: bytes) -> str:
    """Return the message of an OpenStack error as one line, or "" if the body has none."""
    with suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        for error in msgspec.json.decode(body, type=dict[str, dict[str, Any]]).values():
            return fields.one_line(str(error.get("message", "")))[:1000]
    return ""
