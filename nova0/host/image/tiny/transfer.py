"""Takes over a tiny image that was built on another machine."""

from __future__ import annotations

import hashlib
import shutil
from pathlib import Path
from typing import Annotated

import msgspec

from nova0.host.image.tiny.packages import CannotBuild
from nova0.system import atomic_file

MANIFEST = "tiny.json"
MAX_MANIFEST_BYTES = 1 << 16


class _Part(msgspec.Struct):
    file: Annotated[str, msgspec.Meta(pattern=r"\Atiny\.(vmlinuz|initrd|qcow2)\Z")]
    sha512: str
    container_format: str
    disk_format: str


class _Manifest(msgspec.Struct):
    kernel: _Part
    ramdisk: _Part
    disk: _Part
    properties: dict[str, str]


def copy(source: Path, target: Path) -> None:
    """Verify the image in the directory `source` and copy it to `target`. Raises CannotBuild."""
    advice = "copy the whole directory that `nova0 image build tiny --output DIR` wrote"
    try:
        if not (source / MANIFEST).is_file() or (source / MANIFEST).stat().st_size > MAX_MANIFEST_BYTES:
            raise CannotBuild(f"{source} has no usable {MANIFEST}: {advice}")
        text = (source / MANIFEST).read_text(encoding="utf-8-sig")
        manifest = msgspec.json.decode(text, type=_Manifest)
        parts = (manifest.kernel, manifest.ramdisk, manifest.disk)
        for part in parts:
            if _sha512(source / part.file) != part.sha512:
                raise CannotBuild(f"{source / part.file} is missing or damaged: {advice}")
        target.mkdir(parents=True, exist_ok=True)
        for part in parts:
            with open(source / part.file, "rb") as original, atomic_file.writing(target / part.file, 0o644) as new:
                shutil.copyfileobj(original, new)
        atomic_file.write(target / MANIFEST, text, 0o644)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise CannotBuild(f"{source / MANIFEST} is not a manifest of the tiny image ({error}): {advice}") from error
    except OSError as error:
        raise CannotBuild(f"the image cannot be copied from {source}: {error}") from error


def _sha512(path: Path) -> str | None:
    if not path.is_file():
        return None
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha512").hexdigest()
