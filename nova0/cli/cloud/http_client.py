"""HTTP to one cloud over connections that are kept, by the standard library alone: quick to import.

No proxy from the environment is asked: it has no business with a cloud on loopback.
"""

from __future__ import annotations

import http.client
import json
import os
import select
import socket
import ssl
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

CONNECT_WITHIN_S = 5.0
READ_WITHIN_S = 60.0
BLOCK_BYTES = 1 << 18
_AS_IT_IS = "%/:=&?~#+!$,;'@()*[]"  # in a path: what is written so already


class Answer:
    """`headers` are found whatever their case."""

    def __init__(self, status: int, reason: str, headers: http.client.HTTPMessage, content: bytes) -> None:
        self.status_code, self.reason, self.headers, self.content = status, reason, headers, content

    @property
    def text(self) -> str:
        return self.content.decode(errors="replace")

    def json(self) -> Any:
        """Raises ValueError for what is none."""
        return json.loads(self.content)


class HttpClient:
    """`verify`: a file of CAs to trust, True for the system's, False for whoever answers."""

    def __init__(self, verify: str | bool = True) -> None:
        self.verify = verify
        self._kept: dict[tuple[str, str], http.client.HTTPConnection] = {}

    def request(
        self,
        method: str,
        url: str,
        *,
        params: dict[str, Any] | None = None,
        json: Any = None,
        data: Any = None,
        headers: dict[str, str] | None = None,
        within_s: float = READ_WITHIN_S,
    ) -> Answer:
        """One answer, whatever its status. `data`: bytes, an open file or what is read like one, an iterator of bytes.
        `within_s`: how long the other side may be silent. Raises OSError, http.client.HTTPException, and ValueError for
        what is no URL."""
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError("the URL must start with http:// or https://")
        path = quote(parts.path or "/", safe=_AS_IT_IS)
        query = "&".join(filter(None, (parts.query, urlencode(params or {}, doseq=True))))
        sent = dict(headers or {})
        if json is not None:
            data = _encoded(json)
            sent.setdefault("Content-Type", "application/json")
        elif hasattr(data, "fileno"):
            sent["Content-Length"] = str(os.fstat(data.fileno()).st_size - data.tell())
        elif hasattr(data, "__len__") and hasattr(data, "read"):
            sent["Content-Length"] = str(len(data))
        connection = self._connection(parts.scheme, parts.netloc)
        connection.sock.settimeout(within_s)
        try:
            try:
                connection.request(method, f"{path}?{query}" if query else path, body=data, headers=sent)
            except (BrokenPipeError, ConnectionResetError):
                if not data:
                    raise  # else it may have said why it takes no more
            found = connection.getresponse()
            return Answer(found.status, found.reason, found.headers, found.read())
        except BaseException:  # also an interrupt: the next answer must not be taken for this one's
            connection.close()
            raise

    def _connection(self, scheme: str, place: str) -> http.client.HTTPConnection:
        known = self._kept.get((scheme, place))
        if known is not None and known.sock is not None and _is_quiet(known.sock):
            return known
        if known is not None:  # closed by the other side meanwhile
            known.close()
        made = self._kept[scheme, place] = self.dial(scheme, place)
        return made

    def dial(self, scheme: str, place: str) -> http.client.HTTPConnection:
        """A connection of the caller's own, over which nothing was said yet.

        Raises TimeoutError, ssl.SSLError, OSError for the CA file, and ConnectionError for any other failure.
        """
        host = place.rpartition("@")[2]
        if scheme == "https":
            made: http.client.HTTPConnection = http.client.HTTPSConnection(
                host, timeout=CONNECT_WITHIN_S, context=self._trust(), blocksize=BLOCK_BYTES
            )
        else:
            made = http.client.HTTPConnection(host, timeout=CONNECT_WITHIN_S, blocksize=BLOCK_BYTES)
        try:
            made.connect()
        except OSError as error:
            if isinstance(error, (TimeoutError, ssl.SSLError)):
                raise
            raise ConnectionError(*error.args) from error  # There is no route, or the name cannot be resolved.
        return made

    def _trust(self) -> ssl.SSLContext:
        if self.verify is False:
            return ssl._create_unverified_context()  # noqa: S323 - as clouds.yaml says: `verify: false`
        return ssl.create_default_context(
            cafile=os.path.expanduser(self.verify) if isinstance(self.verify, str) else None
        )


def _is_quiet(connection: socket.socket) -> bool:
    """Whether nothing came since the last answer: an end, as a rule."""
    look = select.poll()
    look.register(connection, select.POLLIN)
    return not look.poll(0)


def _encoded(document: Any) -> bytes:
    return json.dumps(document).encode()
