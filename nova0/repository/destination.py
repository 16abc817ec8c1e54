"""Parses a destination, and proves that it can hold a repository."""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Literal, NamedTuple
from urllib.parse import urlsplit

from nova0.objects.backup import DAMAGED_SUFFIX, MANIFESTS
from nova0.repository.repository import Repository
from nova0.repository.s3_storage import URL_ADVICE, S3Storage
from nova0.system.failure import Failure

FORMS = "/DIRECTORY, HOST:/DIRECTORY, https://SERVER/BUCKET/PREFIX or s3://BUCKET/PREFIX"
NOT_PRIVATE = (
    "the destination ignores file modes, so every user of its machine can read the cloud's keys in the backups: "
    "encrypt them, or mount it with umask=077"
)
VERSIONED = (
    "the bucket keeps deleted objects, so pruning frees no space: add a lifecycle rule with "
    "NoncurrentVersionExpiration, which B2 calls 'Keep only the last version of the file'"
)


class Destination(NamedTuple):
    """`machine` is a host's name or an S3 endpoint, which is empty for Amazon. An S3 `path` starts with the bucket."""

    kind: Literal["directory", "host", "s3"]
    machine: str
    path: str

    def __str__(self) -> str:
        if self.kind == "s3":
            return f"{self.machine or 's3:/'}/{self.path}"
        return f"{self.machine}:{self.path}" if self.machine else self.path


def parse(text: str, endpoint: str = "") -> Destination:
    """Raise Failure if the text is no destination. `endpoint` replaces Amazon's for an s3:// URL."""
    is_url = re.match(r"[A-Za-z][A-Za-z0-9+]*://", text)
    on_host = re.fullmatch(r"([A-Za-z0-9][A-Za-z0-9_.-]*):(/.*)", text)
    if not (is_url or on_host) or os.path.isdir(text.partition("/")[0]):
        return Destination("directory", "", str(Path(text).absolute()))
    if on_host and not is_url:
        return Destination("host", on_host[1], os.path.normpath(on_host[2]))
    if text.startswith("s3://") and endpoint:
        text = f"{endpoint.rstrip('/')}/{text.removeprefix('s3://')}"
    # The text is not repeated, because it can contain a password.
    found = re.fullmatch(r"(?:s3:/|(https?://[\w.:\[\]-]+))/([\w.-]{1,255}(?:/[\w.=+-]+)*)/*", text, re.ASCII)
    with suppress(ValueError):
        if found and urlsplit(found[1] or "").port != 0 and not {".", ".."} & set(found[2].split("/")):
            return Destination("s3", found[1] or "", found[2])
    raise Failure(f"the destination must have the form {FORMS}, without credentials. Mount an NFS or SMB share", code=2)


def refuse_foreign_syntax(text: str) -> None:
    """Raise Failure for a new directory whose name is how scp, rclone, restic or Windows write a remote place."""
    first = text.partition("/")[0]
    if (
        parse(text).kind == "directory"
        and re.match(r"[A-Za-z0-9_.@-]*[A-Za-z0-9]:(?![0-9]{2}(?![A-Za-z]))|\\\\", first)
        and not os.path.isdir(first)
    ):
        raise Failure(
            f"this destination would be a new directory on this machine. Use the form {FORMS}, or mount the share and "
            "give its path. To create a directory with such a name, start it with ./",
            code=2,
        )


def prove(repository: Repository) -> None:
    """Try every operation that backups need on one small file. Raise Failure that names the one that does not work."""
    storage, name, data = repository.storage, f"{MANIFESTS}/000000-{secrets.token_hex(8)}.probe", os.urandom(64)
    advice = URL_ADVICE if isinstance(storage, S3Storage) else "choose another destination"

    @contextmanager
    def trying(what: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise Failure(f"{repository.path} cannot hold backups, because {what} a file failed: {error}") from None

    try:
        with trying("writing"):
            storage.write(name, data)
        with trying("listing"):
            if name not in storage.sizes(MANIFESTS):
                raise OSError(f"the listing does not show the new file: {advice}")
        with trying("reading"):
            if storage.read(name, 2 * len(data)) != data:
                raise OSError("it returned other data than was written")
        with trying("renaming"):
            storage.set_aside(name)
        with trying("deleting"):
            storage.delete(name + DAMAGED_SUFFIX)
            if any(one.startswith(name) for one in storage.sizes(MANIFESTS)):
                raise OSError("the listing still shows it")
        with trying("locking"), suppress(Failure), repository.locks.writing():  # A held lock proves the same.
            pass
    except Failure:
        for one in (name, name + DAMAGED_SUFFIX):
            with suppress(OSError):
                storage.delete(one)
        raise


def warnings(repository: Repository) -> list[str]:
    """Return what the owner should know about the way in which the destination treats the files."""
    found = [NOT_PRIVATE] * (not repository.key and not repository.storage.is_private())
    return found + [VERSIONED] * repository.storage.keeps_deleted_files()
