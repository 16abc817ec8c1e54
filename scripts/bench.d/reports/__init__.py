"""Saves the complete report of each benchmark, with its goals, in build/bench."""

from __future__ import annotations

import os
import re
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
DIRECTORY, MANUAL = ROOT / "build/bench", ROOT / "docs/reference/performance.md"
OTHER_VERSION = re.compile(r"\b(release \d|[0-9a-f]{8}\b)", re.IGNORECASE)


def measured(*more: str) -> str:
    """Return the date and the versions, with which a report begins."""
    versions = [f"Linux {os.uname().release.split('-')[0]}", f"Python {sys.version.split()[0]}", *more]
    return f"Measured {time.strftime('%Y-%m-%d')} on {os.cpu_count()} cores, {', '.join(versions)}"


def save_report(name: str, text: str) -> None:
    """Replace the saved report of one benchmark."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    (DIRECTORY / f"{name}.md").write_text(f"{text}\n")


def publish(name: str) -> None:
    """Copy the saved report of one benchmark into the manual, without its goals and other versions."""
    begin, end = f"<!-- bench: {name} -->\n", "<!-- end -->"
    before, found, rest = MANUAL.read_text().partition(begin)
    if not found or not (report := DIRECTORY / f"{name}.md").exists():
        raise SystemExit(f"bench: {name} needs a saved report, and a block in {MANUAL.name} that begins with {begin}")
    text = "\n\n".join(map(_for_the_manual, report.read_text().strip().split("\n\n"))) + "\n"
    MANUAL.write_text(f"{before}{begin}{text}\n{rest[rest.index(end) :]}")


def _for_the_manual(paragraph: str) -> str:
    """Remove a table's goals, and its rows and columns about another version. Other text is unchanged."""
    if not paragraph.startswith("|"):
        return paragraph
    rows = [line.split("|") for line in paragraph.splitlines()]
    dropped = {at for at, cell in enumerate(rows[0]) if OTHER_VERSION.search(cell)}
    names = ("goal", "ratio") if dropped else ("goal",)
    dropped |= {at for at, cell in enumerate(rows[0]) if cell.strip().lower() in names}
    kept = (row for row in rows if not OTHER_VERSION.search(row[1]))
    return "\n".join("|".join(cell for at, cell in enumerate(row) if at not in dropped) for row in kept)
