"""Opens the repository at a destination, and finds its recovery key and its S3 credentials."""

from __future__ import annotations

import argparse
import getpass
import os
import sys
from contextlib import suppress
from functools import cached_property
from pathlib import Path

import msgspec

from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.deprecation import ModuleAliases
from nova0.objects.backup import MANIFESTS, MARKER
from nova0.objects.backup_plan import Access, S3Login
from nova0.processes.backups import plan_access
from nova0.repository import destination, recovery_key
from nova0.repository.destination import parse as parse
from nova0.repository.directory import Directory
from nova0.repository.repository import ENCRYPTED, Marker, Repository, read_marker
from nova0.repository.storage import Storage
from nova0.system import user_text

MAX_KEY_FILE_BYTES = 1 << 16
__getattr__ = ModuleAliases(
    __name__,
    {"Destination": "nova0.repository.destination:Destination"}
    | {name: f"nova0.processes.backups.plan_access:{name}" for name in ("controller_client", "reopen")},
)


def plans_here(args: argparse.Namespace) -> list[Access]:
    """Return the plans of the controller on this machine, or nothing if the user cannot read its database."""
    from nova0.controller.backups import plans
    from nova0.controller.db import access

    with suppress(Failure, OSError), access.snapshot(state_path := settings.state_path(args)) as store:
        return plans.stored_access(store, state_path)
    return []


def _default_destination(args: argparse.Namespace) -> str:
    if len(plans := plans_here(args)) == 1:
        return plans[0].destination
    if plans:
        raise Failure(f"name one of the plans' destinations: {', '.join(one.destination for one in plans)}", code=2)
    raise Failure(
        "name a destination, because no plan backs up the whole cloud. Only root on the controller sees such a plan",
        code=2,
    )


class Opener:
    """Opens a destination for a command. Secrets come from the user, or else from a plan of this machine's cloud."""

    def __init__(self, args: argparse.Namespace, text: str | None) -> None:
        """Without `text`, use the destination of the only plan."""
        endpoint = "" if text is None else _variable("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")
        self._text = _default_destination(args) if text is None else text
        self.destination = parse(self._text, endpoint)
        self.new_key = ""  # `create` sets this if it has made an encrypted repository.
        self._args, self.is_new = args, False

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
        repository = Repository(self._storage, self._key(marker), self._lock_dir)
        disks = plan.repository_ids() if (plan := self.plan_access(marker.id)) else ()
        if absent := [one for one in disks if one != marker.id]:
            repository.missing_backup_advice = f"disk {marker.id} is mounted, so try disk {' or '.join(absent)}"
        return repository

    def create(self, cluster: str, encrypt: bool | None, plan_key: str = "") -> Repository:
        """Open the repository, or create it and prove that it works. By default, only one in S3 is encrypted.

        A new repository gets `plan_key` if there is one.
        """
        if (marker := read_marker(self._storage)) is None:
            destination.refuse_foreign_syntax(self._text)
        if is_abandoned := bool(marker and self._is_abandoned(marker, cluster)):
            marker = None
        if marker and encrypt is not None and encrypt != (marker.format == ENCRYPTED):
            kind = "an encrypted" if marker.format == ENCRYPTED else "an unencrypted"
            raise Failure(f"{self.destination} already has {kind} repository: choose a new destination")
        if plan_key:
            key = plan_key
        elif marker:
            key = self._key(marker)
        elif self._args.key_file and encrypt is False:
            raise Failure("--key-file applies only to an encrypted repository", code=2)
        elif self._args.key_file:
            key = self._given_key()
        else:
            is_encrypted = self.destination.kind == "s3" if encrypt is None else encrypt
            key = self.new_key = recovery_key.new() if is_encrypted else ""
        repository = Repository.create(self._storage, cluster, key, self._lock_dir, replace=is_abandoned)
        self.is_new = marker is None
        if self.is_new:
            try:
                destination.prove(repository)
            except Failure:
                with suppress(OSError):
                    self._storage.delete(MARKER)
                raise
        return repository

    def plan_access(self, repository_id: str) -> Access | None:
        """Return how the plan that has this repository opens it."""
        return next((one for one in self._plans if repository_id in one.repository_ids()), None)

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
        return plan_access.storage_of(self.destination, self.login, self._state_path)

    @property
    def _lock_dir(self) -> Path | None:
        is_needed = self.destination.kind != "directory" and os.access(self._state_path / "run", os.W_OK)
        return self._state_path / "run" if is_needed else None

    @cached_property
    def _plans(self) -> list[Access]:
        return plans_here(self._args)

    def _key(self, marker: Marker) -> str:
        if self._args.key_file:
            return self._given_key()
        for one in self._plans:
            if one.recovery_key and marker.format != ENCRYPTED and one.destination == str(self.destination):
                raise Failure(
                    f"{self.destination} is not encrypted, but the plan's backups there are: someone may have replaced "
                    "them. If you trust these backups, move them to another place"
                )
            if marker.id in one.repository_ids():
                return one.recovery_key
        for one in (one for one in self._plans if one.destination == str(self.destination) and one.recovery_key):
            with suppress(Failure):  # The ID is damaged, or this is a disk that the plan no longer rotates.
                return Repository(self._storage, one.recovery_key).key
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
        is_unused = not self._storage.sizes(MANIFESTS) and not self.plan_access(marker.id)
        return is_unused and not any(self._storage.sizes(f"blocks/{number:02x}") for number in range(256))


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
