"""Fetching a file by one offer, which a third node may have passed on."""

from __future__ import annotations

from pathlib import Path

from nova0.mesh.errors import FileIncomplete
from nova0.mesh.streams.files import FileOffer, Files, Progress
from nova0.mesh.streams.tickets import Ticket


class _Used(Exception):
    """There is no second ticket."""


def fetch_offered(files: Files, offer: FileOffer, path: Path, on_progress: Progress) -> None:
    """As `Files.fetch`, but raises FileIncomplete as soon as the stream is cut: a new offer goes on from there."""
    tickets = [offer.ticket]

    def ticket() -> Ticket:
        if not tickets:
            raise _Used
        return tickets.pop()

    try:
        files.fetch(path, offer.size, offer.digest, {offer.ticket.node: ticket}, on_progress=on_progress)
    except _Used:
        raise FileIncomplete(f"the stream from {offer.ticket.node} was interrupted: see `nova0 agents`") from None
