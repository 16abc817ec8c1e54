"""Reads the alert destinations on a machine that does not lead, where the schema can be that of another release."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from cryptography.fernet import Fernet, InvalidToken

from nova0.alerting.alerter import Destination

KEY_FILE = "secrets/credential.key"


def from_rows(rows: Iterable[Mapping[str, Any]], key: bytes) -> list[Destination]:
    """Return the destinations of messages, without those of heartbeats. Each row has all columns of its table."""

    def opened(sealed: str) -> str | None:
        with suppress(ValueError, InvalidToken):
            return Fernet(key.strip()).decrypt(sealed).decode()
        return None

    return [
        Destination(row["id"], row["name"], opened(row["sealed_url"]), 0, row["muted_until"], bool(row.get("reminds")))
        for row in rows
        if not row["heartbeat_s"]
    ]
