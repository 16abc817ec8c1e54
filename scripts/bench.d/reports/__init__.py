"""Saves the complete report of each benchmark, with its goals, in build/bench."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

DIRECTORY = Path(__file__).resolve().parents[3] / "build/bench"


def measured(*more: str) -> str:
    """Return the date and the versions, with which a report begins."""
    versions = [f"Linux {os.uname().release.split('-')[0]}", f"Python {sys.version.split()[0]}", *more]
    return f"Measured {time.strftime('%Y-%m-%d')} on {os.cpu_count()} cores, {', '.join(versions)}"


def save_report(name: str, text: str) -> None:
    """Replace the saved report of one benchmark."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    (DIRECTORY / f"{name}.md").write_text(f"{text}\n")
