"""The image stores that this cloud has."""

from __future__ import annotations

from pathlib import Path

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.image.stores.base import ImageStore, ImageStoreFailed
from nova0.controller.image.stores.file import FileStore
from nova0.controller.image.stores.http import HttpStore
from nova0.controller.image.stores.s3 import S3Store

KINDS: dict[str, type[ImageStore]] = {kind.name: kind for kind in (FileStore, S3Store, HttpStore)}  # as they are read

declare(
    [
        cfg.StrOpt(
            "default_store",
            default=FileStore.name,
            choices=[name for name, kind in KINDS.items() if not kind.read_only],
            help="Image store for snapshots, and for uploads and imports that do not specify one.",
        )
    ],
    group="image",
)


def names() -> list[str]:
    return [name for name, kind in KINDS.items() if kind.is_enabled()]


def writable() -> list[str]:
    return [name for name in names() if not KINDS[name].read_only]


def default() -> str:
    return str(CONF.image.default_store)


def get(state_dir: Path, name: str) -> ImageStore:
    """Raises ImageStoreFailed: an image may be in one that was enabled once."""
    if name not in names():
        raise ImageStoreFailed(name, "it is not enabled in the controller's options")
    return KINDS[name](state_dir)
