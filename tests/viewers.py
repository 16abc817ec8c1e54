"""Clients of consoles for tests: the WebSocket behind an address that the API gave, RFB over it, and PNGs read."""

from __future__ import annotations

import socket
import struct
import zlib
from urllib.parse import parse_qs, urlsplit

import gevent

from nova0 import websocket

SHIFT, ENTER = 0xFFE1, 0xFF0D  # keysyms


def target(url: str) -> str:
    """Path and query of the WebSocket."""
    parts = urlsplit(url)
    query = parse_qs(parts.query)
    return "/" + query["path"][0] if "path" in query else f"{parts.path}?{parts.query}"


def token_of(url: str) -> str:
    return target(url).rpartition("token=")[2]


class Reader:
    """Of something with `recv()` and `send(data)`."""

    def __init__(self, recv, send) -> None:
        self.recv, self.send, self.unread = recv, send, b""

    def _more(self) -> None:
        piece = self.recv()
        assert piece, f"it has ended after {self.unread[-300:]!r}"
        self.unread += piece

    def read(self, count: int) -> bytes:
        with gevent.Timeout(30, AssertionError(f"no {count} bytes came")):
            while len(self.unread) < count:
                self._more()
        data, self.unread = self.unread[:count], self.unread[count:]
        return data

    def until(self, words: bytes, within_s: float = 30) -> bytes:
        with gevent.Timeout(within_s, False):
            while words not in self.unread:
                self._more()
        assert words in self.unread, self.unread[-1000:]
        return self.read(self.unread.index(words) + len(words))

    def handshake(self, shared: bool = True) -> tuple[int, int]:
        """RFB 3.8; the screen's size."""
        assert self.read(12) == b"RFB 003.008\n"
        self.send(b"RFB 003.008\n")
        assert self.read(2) == b"\x01\x01"
        self.send(b"\x01")
        assert self.read(4) == bytes(4)
        self.send(bytes([shared]))
        width, height, bits, name = struct.unpack(">HHB15xI", self.read(24))
        assert bits == 32 and self.read(name)
        return width, height

    def type(self, text: str) -> None:
        """On a keyboard of the United States, at a pace that an emulated guest follows."""
        for letter in text:
            keys = [SHIFT] * (letter in '~!@#$%^&*()_+{}|:"<>?') + [ENTER if letter == "\n" else ord(letter)]
            self.send(b"".join(struct.pack(">BB2xI", 4, on, key) for on in (1, 0) for key in keys[:: 1 if on else -1]))
            gevent.sleep(0.03)

    def ask_for_picture(self, width: int, height: int) -> None:
        self.send(struct.pack(">BB4H", 3, 0, 0, 0, width, height))

    def picture(self, width: int, height: int) -> bytes:
        """Red, green and blue of each pixel."""
        self.ask_for_picture(width, height)
        pixels, drawn = bytearray(4 * width * height), 0
        while drawn < width * height:
            kind, count = struct.unpack(">BxH", self.read(4))
            assert kind == 0
            for _ in range(count):
                x, y, across, down, encoding = struct.unpack(">4Hi", self.read(12))
                assert encoding == 0
                data = self.read(4 * across * down)
                for row in range(down):
                    at = 4 * ((y + row) * width + x)
                    pixels[at : at + 4 * across] = data[4 * across * row : 4 * across * (row + 1)]
                drawn += across * down
        del pixels[3::4]
        pixels[0::3], pixels[2::3] = pixels[2::3], pixels[0::3]
        return bytes(pixels)


class Viewer(Reader):
    """Raises websocket.Refused. `connection`: one to the API, where that is not at the address itself."""

    def __init__(self, url: str, source: str = "127.0.0.1", connection=None, **headers: str) -> None:
        parts = urlsplit(url)
        self.socket = connection or socket.create_connection((parts.hostname, parts.port), source_address=(source, 0))
        try:
            self.opened = websocket.connect(self.socket, parts.netloc, target(url), {"Accept": "*/*"} | headers)
        except BaseException:
            self.socket.close()
            raise
        super().__init__(self.opened.recv, self.opened.send)

    def why_it_ends(self) -> str:
        with gevent.Timeout(30, AssertionError("it does not end")):
            try:
                while True:
                    self.recv()
            except websocket.Closed as closed:
                return str(closed)

    def __enter__(self) -> Viewer:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()


def read_png(png: bytes) -> tuple[int, int, bytes]:
    """Width, height, and red, green and blue of each pixel; of one whose rows are not filtered."""
    assert png[:8] == b"\x89PNG\r\n\x1a\n"
    chunks, at = {}, 8
    while at < len(png):
        end = at + 8 + int.from_bytes(png[at : at + 4])
        assert zlib.crc32(png[at + 4 : end]) == int.from_bytes(png[end : end + 4])
        chunks[png[at + 4 : at + 8]], at = png[at + 8 : end], end + 4
    assert list(chunks) == [b"IHDR", b"IDAT", b"IEND"]
    width, height, *form = struct.unpack(">II5B", chunks[b"IHDR"])
    rows = bytearray(zlib.decompress(chunks[b"IDAT"]))
    assert form == [8, 2, 0, 0, 0] and not any(rows[:: 3 * width + 1])
    del rows[:: 3 * width + 1]
    return width, height, bytes(rows)
