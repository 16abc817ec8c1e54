"""Saves the complete report of each benchmark, with its goals, in build/bench."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
DIRECTORY, MANUAL = ROOT / "build/bench", ROOT / "docs/reference/performance.md"


def measured(*more: str) -> str:
    """Return the date and the versions, with which a report begins."""
    versions = [f"Linux {os.uname().release.split('-')[0]}", f"Python {sys.version.split()[0]}", *more]
    return f"Measured {time.strftime('%Y-%m-%d')} on {os.cpu_count()} cores, {', '.join(versions)}"


def save_report(name: str, text: str) -> None:
    """Replace the saved report of one benchmark."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    (DIRECTORY / f"{name}.md").write_text(f"{text}\n")


def publish(name: str) -> None:
    """Copy the whole saved report of one benchmark into the manual, without its column of goals."""
    begin, end = f"<!-- bench: {name} -->\n", "<!-- end -->"
    before, found, rest = MANUAL.read_text().partition(begin)
    if not found or not (report := DIRECTORY / f"{name}.md").exists():
        raise SystemExit(f"bench: {name} needs a saved report, and a block in {MANUAL.name} that begins with {begin}")
    rows = [line.split("|") for line in report.read_text().splitlines()]
    goal = next((at for row in rows for at, cell in enumerate(row) if cell.strip().lower() == "goal"), None)
    text = "".join("|".join(cell for at, cell in enumerate(row) if at != goal) + "\n" for row in rows)
    MANUAL.write_text(f"{before}{begin}{text}\n{rest[rest.index(end) :]}")
