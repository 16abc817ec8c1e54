"""Fetching a file by one offer, which a third node may have passed on."""

from __future__ import annotations

from pathlib import Path

from nova0.mesh.errors import FileIncomplete
from nova0.mesh.streams.files import FileOffer, Files, Progress
from nova0.mesh.streams.tickets import Ticket
from nova0.system import free_space


class _Used(Exception):
    """There is no second ticket."""


def fetch_offered(files: Files, offer: FileOffer, path: Path, on_progress: Progress) -> None:
    """Download an offered file. Raise FileIncomplete if the stream is interrupted; a new offer resumes the download.

    Raise NotEnoughSpace before the file would use the reserve of its file system."""
    free_space.require("a copy", (path, offer.size - free_space.allocated(path.with_name(path.name + ".part"))))
    tickets = [offer.ticket]

    def ticket() -> Ticket:
        if not tickets:
            raise _Used
        return tickets.pop()

    def watch(done: int, size: int) -> None:
        on_progress(done, size)
        if done < size:
            free_space.check("a copy", path)

    try:
        files.fetch(path, offer.size, offer.digest, {offer.ticket.node: ticket}, on_progress=watch)
    except _Used:
        raise FileIncomplete(f"the stream from {offer.ticket.node} was interrupted: see `nova0 agents`") from None
