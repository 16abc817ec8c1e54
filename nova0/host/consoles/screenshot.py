"""A picture of a screen: as little of an RFB client (RFC 6143) as fetches one, and a PNG of it."""

from __future__ import annotations

import struct
import zlib

import gevent

from nova0.objects.errors import DriverError
from nova0.relay import End
from nova0.system import threads

WITHIN_S = 10.0
MOST_PIXELS = 4096 * 2400
MOST_BYTES = 4 << 20  # of the PNG: it is the answer to one call
RAW, DESKTOP_SIZE = 0, -223
_RED_GREEN_BLUE_NONE = struct.pack(">B3xBBBB3H3B3x", 0, 32, 24, 0, 1, 255, 255, 255, 0, 8, 16)


def take(host: str, screen: End) -> bytes:
    """The PNG. Other viewers stay. Raises DriverError."""
    try:
        with gevent.Timeout(WITHIN_S, ValueError(f"the VNC server sent no image within {WITHIN_S:g} s")):
            width, height, pixels = _Client(screen).picture()
        png = threads.offload(_png, width, height, pixels)
        if len(png) > MOST_BYTES:
            raise ValueError(f"the image is larger than {MOST_BYTES >> 20} MiB")
    except ValueError as error:
        raise DriverError(f"{host}: cannot take a screenshot: {error}: use a VNC viewer instead") from error
    return png


class _Client:
    """Raises ValueError for what is no RFB, or too large."""

    def __init__(self, screen: End) -> None:
        self._screen, self._unread = screen, bytearray()

    def picture(self) -> tuple[int, int, bytearray]:
        """Width, height, and four bytes for each pixel."""
        width, height = self._handshake()
        self._screen.send(_RED_GREEN_BLUE_NONE + struct.pack(">BxH2i", 2, 2, RAW, DESKTOP_SIZE))
        while True:
            if not 0 < width * height <= MOST_PIXELS:
                raise ValueError(f"a screen of {width} by {height} pixels is not supported")
            pixels = bytearray(4 * width * height)
            self._screen.send(struct.pack(">BB4H", 3, 0, 0, 0, width, height))
            if (size := self._update(width, height, pixels)) is None:
                return width, height, pixels
            width, height = size

    def _handshake(self) -> tuple[int, int]:
        if self._read(12) != b"RFB 003.008\n":
            raise ValueError("the VNC server does not support RFB 3.8")
        self._screen.send(b"RFB 003.008\n")
        if 1 not in self._read(self._read(1)[0]):
            raise ValueError("the VNC server requires a password")
        self._screen.send(b"\x01")
        if any(self._read(4)):
            raise ValueError("the VNC server refused the connection")
        self._screen.send(b"\x01")  # shared
        width, height, name = self._numbers(">HH16x2xH")
        self._read(name)
        return width, height

    def _update(self, width: int, height: int, pixels: bytearray) -> tuple[int, int] | None:
        """Until all is drawn; or the other size that the screen has now."""
        drawn = 0
        while drawn < width * height:
            if (kind := self._read(1)[0]) == 2:  # its bell
                continue
            if kind != 0:
                raise ValueError(f"the VNC server sent an unexpected message of type {kind}")
            size = width, height
            for _ in range(self._numbers(">xH")[0]):
                x, y, across, down, encoding = self._numbers(">4Hi")
                if encoding == DESKTOP_SIZE:
                    size = across, down
                    continue
                if encoding != RAW or x + across > size[0] or y + down > size[1]:
                    raise ValueError("the VNC server sent a rectangle that was not requested")
                for row in range(y, y + down):
                    line, at = self._read(4 * across), 4 * (row * width + x)
                    if size == (width, height):
                        pixels[at : at + len(line)] = line
                    threads.let_others()
                drawn += across * down
            if size != (width, height):
                return size
        return None

    def _numbers(self, layout: str) -> tuple[int, ...]:
        return struct.unpack(layout, self._read(struct.calcsize(layout)))

    def _read(self, count: int) -> bytes:
        while len(self._unread) < count:
            self._unread += self._screen.recv()
            gevent.sleep(0)
        data = bytes(self._unread[:count])
        del self._unread[:count]
        return data


def _png(width: int, height: int, pixels: bytearray) -> bytes:
    def chunk(name: bytes, data: bytes) -> bytes:
        return len(data).to_bytes(4) + name + data + zlib.crc32(name + data).to_bytes(4)

    packer, packed = zlib.compressobj(), []
    for at in range(0, len(pixels), 4 * width):
        row = pixels[at : at + 4 * width]
        del row[3::4]
        packed.append(packer.compress(b"\0" + row))
    header = chunk(b"IHDR", struct.pack(">II5B", width, height, 8, 2, 0, 0, 0))
    return b"\x89PNG\r\n\x1a\n" + header + chunk(b"IDAT", b"".join(packed) + packer.flush()) + chunk(b"IEND", b"")
