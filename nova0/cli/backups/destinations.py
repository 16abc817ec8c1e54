"""Opens the repository at a destination, and finds its recovery key and its S3 credentials."""

from __future__ import annotations

import argparse
import getpass
import os
import re
import sys
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Literal, NamedTuple
from urllib.parse import urlsplit

import msgspec

from nova0.cli.backups import recovery_key
from nova0.cli.backups.client import Client
from nova0.cli.backups.repository import ENCRYPTED, Marker, Repository, read_marker
from nova0.cli.backups.s3_storage import S3Storage
from nova0.cli.backups.storage import HostStorage, Storage
from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.mesh import local_client
from nova0.mesh.errors import Unreachable
from nova0.objects.backup import MANIFESTS
from nova0.objects.backup_plan import Access, S3Login
from nova0.replica.backup_directory import Directory
from nova0.system import user_text

MAX_KEY_FILE_BYTES = 1 << 16
FORMS = "/DIRECTORY, HOST:/DIRECTORY, https://SERVER/BUCKET/PREFIX or s3://BUCKET/PREFIX"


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


def controller_client(state_path: Path) -> Client:
    """Open a new connection to this machine's controller. Raise Unreachable."""
    return Client(local_client.connect(str(state_path / "run/mesh-controller.sock")))


def reopen(access: Access, state_path: Path) -> Repository:
    """Open the repository of a plan, without creating anything. Raise Failure or OSError."""
    storage = _storage(parse(access.destination), access.s3_login, state_path)
    if (marker := read_marker(storage)) is None or marker.id != access.repository_id:
        found = "another repository" if marker else "no repository"
        raise Failure(f"{storage} has {found}, so nothing was written: is the plan's disk mounted?")
    return Repository(storage, access.recovery_key, state_path / "run")


class Opener:
    """Opens a destination for a command. Secrets come from the user, or else from a plan of this machine's cloud."""

    def __init__(self, args: argparse.Namespace, text: str) -> None:
        self.destination = parse(text, _variable("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"))
        self.new_key = ""  # `create` sets this if it has made an encrypted repository.
        self._args = args

    @cached_property
    def login(self) -> S3Login | None:
        if self.destination.kind != "s3":
            return None
        keys = _variable("AWS_ACCESS_KEY_ID"), _variable("AWS_SECRET_ACCESS_KEY")
        known = [one.s3_login for one in self._plans if one.destination == str(self.destination)]
        if known and not all(keys):
            return known[0]
        if not all(keys) and sys.stdin.isatty():
            keys = _ask("Access key: "), _ask("Secret key: ")
        if not all(keys):
            raise Failure(f"{self.destination} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: use `sudo -E`")
        if _variable("AWS_SESSION_TOKEN"):
            raise Failure("temporary credentials (AWS_SESSION_TOKEN) are not supported: use a permanent access key")
        ca_file = _variable("AWS_CA_BUNDLE")
        values = {"access_key": keys[0], "secret_key": keys[1], "ca_file": ca_file and os.path.abspath(ca_file)}
        try:
            return msgspec.convert(
                values | {"region": _variable("AWS_REGION", "AWS_DEFAULT_REGION") or "us-east-1"}, S3Login
            )
        except msgspec.ValidationError as error:
            raise Failure(f"the S3 credentials are invalid: {error}") from None

    def open(self, *, only_to_list: bool = False) -> Repository:
        """Open an existing repository. Raise Failure or OSError.

        An unencrypted repository that has taken the place of a plan's encrypted one can only be listed.
        """
        marker = read_marker(self._storage)
        if marker is None and self.destination.kind != "directory":
            raise Failure(f"{self.destination} has no repository: check the destination")
        if marker is None or (only_to_list and marker.format != ENCRYPTED and not self._args.key_file):
            return Repository(self._storage, "", self._lock_dir)
        return Repository(self._storage, self._key(marker), self._lock_dir)

    def create(self, cluster: str, encrypt: bool | None) -> Repository:
        """Open the repository, or create it. By default, only one in S3 is encrypted."""
        marker = read_marker(self._storage)
        if is_abandoned := bool(marker and self._is_abandoned(marker, cluster)):
            marker = None
        if marker and encrypt is not None and encrypt != (marker.format == ENCRYPTED):
            kind = "an encrypted" if marker.format == ENCRYPTED else "an unencrypted"
            raise Failure(f"{self.destination} already has {kind} repository: choose a new destination")
        if marker:
            key = self._key(marker)
        elif self._args.key_file and encrypt is False:
            raise Failure("--key-file applies only to an encrypted repository", code=2)
        elif self._args.key_file:
            key = self._given_key()
        else:
            is_encrypted = self.destination.kind == "s3" if encrypt is None else encrypt
            key = self.new_key = recovery_key.new() if is_encrypted else ""
        return Repository.create(self._storage, cluster, key, self._lock_dir, replace=is_abandoned)

    def access(self, repository: Repository) -> Access:
        """Return what a plan needs to open the repository again."""
        id, key = repository.marker.id, repository.key
        return Access(destination=str(self.destination), repository_id=id, recovery_key=key, s3_login=self.login)

    @cached_property
    def _state_path(self) -> Path:
        return settings.state_path(self._args)

    @cached_property
    def _storage(self) -> Storage:
        if self.destination.kind == "directory":  # It needs no configuration.
            return Directory(Path(self.destination.path))
        return _storage(self.destination, self.login, self._state_path)

    @property
    def _lock_dir(self) -> Path | None:
        is_needed = self.destination.kind != "directory" and os.access(self._state_path / "run", os.W_OK)
        return self._state_path / "run" if is_needed else None

    @cached_property
    def _plans(self) -> list[Access]:
        from nova0.cli.store import access
        from nova0.controller.backups import plans

        with suppress(Failure, OSError), access.snapshot(self._state_path):
            return plans.all_access(self._state_path)
        return []

    def _key(self, marker: Marker) -> str:
        if self._args.key_file:
            return self._given_key()
        for one in self._plans:
            if one.recovery_key and marker.format != ENCRYPTED and one.destination == str(self.destination):
                raise Failure(
                    f"{self.destination} is not encrypted, but the plan's backups there are: someone may have replaced "
                    "them. If you trust these backups, move them to another place"
                )
            if one.repository_id == marker.id:
                return one.recovery_key
        if marker.format == ENCRYPTED and sys.stdin.isatty():
            return _parsed_key(_ask(f"Recovery key of {self.destination}: "), "the input")
        return ""

    def _given_key(self) -> str:
        name = self._args.key_file
        if recovery_key.find(name) and not os.path.exists(name):
            raise Failure("--key-file takes a file, or - for standard input, and not the key itself", code=2)
        try:
            with open(0 if name == "-" else name, "rb", closefd=name != "-") as file:
                return _parsed_key(user_text.decode(file.read(MAX_KEY_FILE_BYTES)).content, name)
        except user_text.TextError as error:
            raise Failure(f"{name}: {error}") from None

    def _is_abandoned(self, marker: Marker, cluster: str) -> bool:
        """Return whether an earlier attempt has left an encrypted repository that has neither a backup nor a plan."""
        if marker.format != ENCRYPTED or marker.cluster != cluster or self._args.key_file:
            return False
        is_unused = not self._storage.sizes(MANIFESTS) and marker.id not in {one.repository_id for one in self._plans}
        return is_unused and not any(self._storage.sizes(f"blocks/{number:02x}") for number in range(256))


def _storage(destination: Destination, login: S3Login | None, state_path: Path) -> Storage:
    if login:
        bucket, _, prefix = destination.path.partition("/")
        return S3Storage(destination.machine, bucket, prefix, login)
    if destination.kind == "directory":
        return Directory(Path(destination.path))
    try:
        return HostStorage(controller_client(state_path), destination.machine, destination.path)
    except Unreachable:
        raise Failure(
            f"only root on the running controller reaches {destination}. Without one, copy or mount that directory, "
            "and give its path"
        ) from None


def _parsed_key(text: str, source: str) -> str:
    if key := recovery_key.find(text):
        return key
    raise Failure(
        f"{source} has no valid recovery key: it has 14 groups of 4 characters, so check it for typing errors"
    )


def _variable(*names: str) -> str:
    return next((value for name in names if (value := os.environ.get(name, "").strip())), "")


def _ask(prompt: str) -> str:
    try:
        return getpass.getpass(prompt).strip()
    except EOFError:
        return ""
