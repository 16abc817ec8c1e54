"""Names, compresses and encrypts the blocks and manifests of a repository. There are two formats."""

from __future__ import annotations

import gzip
import hashlib
import hmac
import io
import os
import zlib
from typing import IO, Protocol

NONCE_BYTES = 12
ZSTD_LEVEL = 2  # The default of 3 needs nearly twice the CPU time for programs, and saves about 2 %.


class Format(Protocol):
    """`name` is the file's name in the repository. Unpacking raises ValueError for damaged data."""

    manifest_suffix: str

    def block_id(self, data: bytes | bytearray) -> str: ...
    def pack(self, name: str, data: bytes | bytearray) -> bytes: ...
    def unpack(self, name: str, packed: bytes, max_bytes: int) -> bytes | bytearray: ...


class Plain:
    """Format 1 has zlib blocks that are named by their SHA-256, and gzip manifests."""

    manifest_suffix = ".json.gz"

    def block_id(self, data: bytes | bytearray) -> str:
        return hashlib.sha256(data).hexdigest()

    def pack(self, name: str, data: bytes | bytearray) -> bytes:
        return gzip.compress(data, 1) if name.endswith(self.manifest_suffix) else zlib.compress(data, 1)

    def unpack(self, name: str, packed: bytes, max_bytes: int) -> bytes | bytearray:
        try:
            if name.endswith(self.manifest_suffix):
                return _read_all(gzip.open(io.BytesIO(packed)), max_bytes)  # type: ignore[arg-type]
            return zlib.decompressobj().decompress(packed, max_bytes)
        except (gzip.BadGzipFile, EOFError, zlib.error) as error:
            raise ValueError(str(error)) from None


class Encrypted:
    """Format 2 compresses with Zstandard, and encrypts with ChaCha20-Poly1305, which also authenticates the name."""

    manifest_suffix = ".sealed"

    def __init__(self, secret: bytes, repository_id: str, cluster: str) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
        from cryptography.hazmat.primitives.hashes import SHA256
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF

        def derived(purpose: str) -> bytes:
            return HKDF(SHA256(), 32, repository_id.encode(), f"nova0 backup 2 {purpose}".encode()).derive(secret)

        self._cipher, self._id_key = ChaCha20Poly1305(derived("encryption")), derived("block names")
        self.key_check = derived(f"marker {cluster}").hex()

    def block_id(self, data: bytes | bytearray) -> str:
        return hmac.digest(self._id_key, data, "sha256").hex()

    def pack(self, name: str, data: bytes | bytearray) -> bytes:
        import zstandard

        nonce = os.urandom(NONCE_BYTES)
        return nonce + self._cipher.encrypt(nonce, zstandard.compress(data, ZSTD_LEVEL), name.encode())

    def unpack(self, name: str, packed: bytes, max_bytes: int) -> bytes | bytearray:
        import zstandard
        from cryptography.exceptions import InvalidTag

        try:
            compressed = self._cipher.decrypt(packed[:NONCE_BYTES], memoryview(packed)[NONCE_BYTES:], name.encode())
            if not 0 <= zstandard.frame_content_size(compressed) <= max_bytes:
                raise ValueError(f"it is larger than {max_bytes >> 20} MiB")
            return zstandard.decompress(compressed)
        except (InvalidTag, zstandard.ZstdError):
            raise ValueError("it fails authentication") from None


def _read_all(file: IO[bytes], max_bytes: int) -> bytearray:
    text = bytearray()
    while part := file.read(4 << 20):
        text += part
        if len(text) > max_bytes:
            raise ValueError(f"it is larger than {max_bytes >> 20} MiB")
    return text
