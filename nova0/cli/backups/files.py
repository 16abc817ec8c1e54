"""Lists and fetches the files in a backup, through the API or directly from a repository."""

from __future__ import annotations

import argparse
import http.client
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any, Protocol
from urllib.parse import urlencode, urlsplit

import msgspec

from nova0.cli import nouns
from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud, reason
from nova0.cli.failure import Failure
from nova0.cli.servers import servers
from nova0.objects.backup_files import TIMEOUT_S, FileRequest

PIECE_BYTES = 256 << 10


class Source(Protocol):
    backup: str

    def list(self, path: str) -> dict[str, Any]:
        """Return `kind`, `files` and `notes` as the API does. Raise Failure."""

    def fetch(self, path: str) -> tuple[bool, Iterator[bytes]]:
        """Return whether the path is a directory, and its tar archive or else the file's data. Raise Failure."""

    def notes(self) -> Any:
        """Return the lines that say what the last fetch lacks."""


@contextmanager
def opened(args: argparse.Namespace) -> Iterator[Source]:
    kind = "volume" if args.volume else "share" if args.share else "server"
    if args.device and kind != "server":
        raise Failure("--device applies only to a server", code=2)
    if args.key_file and not args.source:
        raise Failure("--key-file needs --from DESTINATION", code=2)
    with ExitStack() as stack:
        yield _Repository(args, kind, stack) if args.source else _Api(args, kind)


class _Api:
    def __init__(self, args: argparse.Namespace, kind: str) -> None:
        cloud = Cloud.of(args)
        try:
            if kind == "share":
                found = nouns.chosen(cloud.get("nova0", "/shares")["shares"], args.name, "share")
            else:
                found = servers.find(cloud, args.name) if kind == "server" else nouns.VOLUME.find(cloud, args.name)
        except Failure as error:
            raise Failure(f"{error}. Root can read any backup with --from DESTINATION", error.code) from None
        self._cloud = workflows.connect(args)  # An administrator sees why a backup cannot be read.
        points = cloud.get("nova0", "/restore-points", **{f"{kind}_id": found["id"]})["restore_points"]
        if not (matches := [one for one in points if args.backup in (None, one["backup"], one["id"])]):
            others = f": its backups are {', '.join(one['backup'] for one in points)}" if points else ""
            which = f"backup {args.backup} does not contain" if args.backup else "no backup of the whole cloud contains"
            raise Failure(f"{which} {kind} {args.name}{others or ': see `nova0 backup-plan list`'}")
        self.backup, self._path = matches[0]["backup"], f"/restore-points/{matches[0]['id']}"
        self._device, self._notes = {"device": args.device} if args.device else {}, list[str]()

    def list(self, path: str) -> dict[str, Any]:
        query = {"path": path} | self._device
        return dict(self._cloud.ask("GET", "nova0", f"{self._path}/files", params=query, within_s=TIMEOUT_S).json())

    def fetch(self, path: str) -> tuple[bool, Iterator[bytes]]:
        listed = self.list(path)
        self._notes = [one for one in listed["notes"] if not one.startswith("only ")]
        return listed["kind"] == "directory", self._download({"path": path} | self._device)

    def notes(self) -> Any:
        return self._notes

    def _download(self, query: dict[str, str]) -> Iterator[bytes]:
        url = urlsplit(self._cloud.endpoint("nova0"))
        try:
            with closing(self._cloud.client.dial(url.scheme, url.netloc)) as connection:
                connection.sock.settimeout(TIMEOUT_S)
                target = f"{url.path}{self._path}/content?{urlencode(query)}"
                connection.request("GET", target, headers={"X-Auth-Token": self._cloud.token})
                if (answer := connection.getresponse()).status != http.HTTPStatus.OK:
                    raise Failure(reason(answer.read()) or answer.reason)
                yield from iter(lambda: answer.read(PIECE_BYTES), b"")
                if answer.length:
                    raise http.client.IncompleteRead(b"")
        except (OSError, http.client.HTTPException):
            raise Failure("the download broke off: try again, and if it persists, see the controller's log") from None


class _Repository:
    def __init__(self, args: argparse.Namespace, kind: str, stack: ExitStack) -> None:
        from nova0.cli.backups.commands import current_items
        from nova0.cli.backups.destinations import Opener
        from nova0.processes.backups import restoring
        from nova0.processes.backups.files.browser import Browser

        repository = Opener(args, args.source).open()
        stack.enter_context(repository.reading())
        if kind == "share":
            self.backup, manifest, id = restoring.locate_share(repository, args.backup, args.name)
        else:
            current = current_items(args, repository)
            self.backup, manifest, item = restoring.select(repository, args.backup, kind, args.name, current)
            id = item.id
        self._browser = stack.enter_context(Browser(repository, manifest, id, args.device or ""))
        self._notes: list[str] = []

    def list(self, path: str) -> dict[str, Any]:
        answer, _ = self._browser.ask(FileRequest(action="list", path=path))
        files = [
            msgspec.to_builtins(one)
            | {"modified_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(one.modified_at))}
            for one in answer.files
        ]
        return {"files": files, "kind": answer.kind, "notes": answer.notes}

    def fetch(self, path: str) -> tuple[bool, Iterator[bytes]]:
        answer, contents = self._browser.ask(FileRequest(action="fetch", path=path))
        self._notes = answer.notes
        return answer.kind == "directory", map(bytes, contents)

    def notes(self) -> Any:
        return self._notes
