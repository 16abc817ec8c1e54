"""What commands print: tables for people, plain columns for pipes, JSON for programs, a line that moves."""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, redirect_stdout
from typing import Any, NamedTuple

from nova0.cli import terminal
from nova0.cli.table import Table, flowing, has_colours, width
from nova0.system.progress import counted as counted

PIPED_INTERVAL_S = 10.0  # Without a terminal, a long stage is printed again at this interval.


class Rows(NamedTuple):
    """A table, with the arguments of `show_table`."""

    columns: Sequence[str]
    rows: Sequence[Sequence[Any]]
    empty: str = ""
    least: Sequence[str] = ()
    below: str = ""


class Fields(NamedTuple):
    """The labels and values of one resource."""

    fields: Iterable[tuple[str, Any]]


class Result:
    """The outcome of a command: `value` for --json, and otherwise `parts`.

    A string among the parts is one line. A function prints by itself, so its requests are not made for --json.
    """

    def __init__(self, value: Any, *parts: str | Rows | Fields | Callable[[], object], code: int = 0) -> None:
        self.value, self.parts, self.code = value, parts, code

    def show(self, as_json: bool) -> None:
        if as_json:
            show_json(self.value)
            return
        for part in self.parts:
            if isinstance(part, Rows):
                show_table(*part)
            elif isinstance(part, Fields):
                show_fields(part.fields)
            elif isinstance(part, str):
                say(part)
            else:
                part()


def show_json(value: Any) -> None:
    """One JSON document on standard output."""
    print(json.dumps(value, indent=2, default=str, ensure_ascii=False))


def reserved_for_json(args: argparse.Namespace) -> AbstractContextManager[Any]:
    """With --json, send everything that a block prints to standard error."""
    return redirect_stdout(sys.stderr if args.json else sys.stdout)


def show_table(
    columns: Sequence[str],
    rows: Sequence[Sequence[Any]],
    empty: str = "",
    least: Sequence[str] = (),
    below: str = "",
) -> None:
    """A table that fits the terminal, or aligned columns in a pipe: there all are whole. `empty` is said (on stderr)
    when there are no rows; `least` and `below` as table.Table takes them."""
    if not rows and empty:
        print(empty, file=sys.stderr)
        return
    cells = [[terminal.cell(value) for value in row] for row in rows]
    shows = sys.stdout.isatty()
    table = Table(columns, cells, terminal.columns() if shows else 0, least, below)
    out = terminal.raw(sys.stdout) if shows else sys.stdout
    for line in table.lines(coloured=shows and has_colours()):
        print(line, file=out)
    if table.left_out:
        say(f"(hidden columns: {', '.join(table.left_out)}; add `| cat` to show all)")


def show_fields(fields: Iterable[tuple[str, Any]]) -> None:
    """Print one label and its value on each line. Empty values are left out."""
    lines = [(terminal.cell(label), terminal.cell(value)) for label, value in fields if value]
    label_width = max(len(label) for label, _ in lines)
    for label, text in lines:
        print(f"{label:<{label_width}}  {text}")


def say(text: str) -> None:
    """One line, whatever it holds: on a terminal it breaks at blanks, and is whole when copied."""
    line = terminal.cell(text)
    print(flowing(line, terminal.columns()) if sys.stdout.isatty() else line, flush=True)


def age(seconds: float | None) -> str:
    """3 s, 5 min, 2 h, 4 d; "-" for None."""
    if seconds is None:
        return "-"
    for unit, size in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= size:
            return f"{int(seconds // size)} {unit}"
    return f"{seconds:.1f} s" if seconds < 10 else f"{int(seconds)} s"


def size(count: float | None) -> str:
    """Return a number of bytes with a binary unit, or "-" for None."""
    if count is None:
        return "-"
    for unit in ("B", "KiB", "MiB"):
        if count < 1024:
            return f"{count:.0f} {unit}" if unit == "B" else f"{count:.1f} {unit}"
        count /= 1024
    return f"{count:.1f} GiB"


class Passing:
    """One line on the terminal, on standard error, that is rewritten and taken away; nothing where that is none."""

    def __init__(self, quiet: bool = False) -> None:
        self.moves = sys.stderr.isatty() and not quiet and os.environ.get("TERM") != "dumb"
        self._shown = ""

    def draw(self, now: str, done: Sequence[str] = ()) -> None:
        """`done` then `now`, on one row whatever the terminal's width: more could not be rewritten."""
        if not self.moves:
            return
        room, now, done = terminal.columns() - 1, terminal.cell(now), list(done)
        while done and width("  ".join([*done, now])) > room:
            done.pop(0)
        while width(now) > room:
            now = now[:-1]
        line = "  ".join([*done, now])
        if line != self._shown:
            print(f"\r\033[2K{line}", end="", file=terminal.raw(sys.stderr), flush=True)
            self._shown = line

    def clear(self) -> None:
        if self._shown:
            print("\r\033[2K", end="", file=terminal.raw(sys.stderr), flush=True)
            self._shown = ""


class Progress:
    """Stages with their times, on standard error: rewritten in place on a terminal, a line each otherwise."""

    def __init__(self, quiet: bool = False) -> None:
        self.started = self._stage_started = self._printed_at = time.monotonic()
        self.stages: list[tuple[str, float]] = []  # (stage, seconds it took), finished ones
        self._stage = ""
        self._quiet = quiet
        self._line = Passing(quiet)

    def stage(self, name: str, detail: str = "", *, label: str = "") -> None:
        """Enter the stage `name`, or update its detail. `label` replaces the name while the stage is in progress."""
        now, is_new, shown = time.monotonic(), name != self._stage, label or name
        if is_new:
            self._finish()
            self._stage, self._stage_started = name, now
        if not self._line.moves and not self._quiet and (is_new or now - self._printed_at >= PIPED_INTERVAL_S):
            print(f"{self.elapsed():5.1f} s  {shown}{f': {detail}' if detail else ''}", file=sys.stderr, flush=True)
            self._printed_at = now
        self._line.draw(f"{shown}{f' ({detail})' if detail else ''} ...", self._done())

    def elapsed(self) -> float:
        """Seconds since the start."""
        return time.monotonic() - self.started

    def end(self) -> None:
        """Leave the stages standing and go below them."""
        began = bool(self._stage)
        self._finish()
        self._line.clear()
        if began and self._line.moves:
            print(flowing("  ".join(self._done()), terminal.columns()), file=terminal.raw(sys.stderr), flush=True)

    def _done(self) -> list[str]:
        return [f"{terminal.cell(stage)} {seconds:.1f}s" for stage, seconds in self.stages]

    def _finish(self) -> None:
        if self._stage:
            self.stages.append((self._stage, time.monotonic() - self._stage_started))
            self._stage = ""
