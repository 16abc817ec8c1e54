"""Compare the CPU time for one page of each list with 100 and with 10,000 rows, in alternating rounds.

Each request goes to the WSGI application in this process, which uses SQLite. The goal is that the longer list takes at
most twice as long. tests/api/pageable_lists.py names the lists, and gives a reason for each one that is left out.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/api"))

from pageable_lists import LISTINGS, PAGE, Listing, Lists

SIZES, ROUNDS, MAX_RATIO = (100, 10_000), 21, 2.0


def cpu_ms(lists: Lists, listing: Listing, start: str) -> float:
    began = time.process_time()
    lists.get(listing, start)
    return (time.process_time() - began) * 1000


def pages(both: list[Lists], listing: Listing) -> Iterator[tuple[str, float, float]]:
    """Yield the name of the first and of the middle page, with its median time in each cloud."""
    middles = [listing.after(lists.first_markers(listing, lists.count // 2)) for lists in both]
    for name, starts in (("first", ["", ""]), ("middle" if listing.has_marker else "middle, by offset", middles)):
        pairs = list(zip(both, starts, strict=True))
        if any(len(lists.markers(listing, start)) != PAGE for lists, start in pairs):
            raise SystemExit(f"bench: a page of {listing.name} does not have {PAGE} items")
        rounds = [[cpu_ms(lists, listing, start) for lists, start in pairs] for _ in range(ROUNDS)]
        small, large = map(statistics.median, zip(*rounds, strict=True))
        yield name, small, large


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench lists", description=__doc__)
    parser.add_argument("--only", default="", metavar="TEXT", help="measure only the lists whose path has this text")
    only = parser.parse_args().only
    lines = [f"{measured()}, as medians of the CPU time in {ROUNDS} alternating rounds.", ""]
    lines += [f"| List | Page | {SIZES[0]:,} rows | {SIZES[1]:,} rows | Ratio | Goal |", "|---|---|---|---|---|---|"]
    with tempfile.TemporaryDirectory() as directory:
        both = [Lists(Path(directory, str(count)), count) for count in SIZES]
        with closing(both[0].crowd.store), closing(both[1].crowd.store):
            for listing in (one for one in LISTINGS if only in one.path):
                for page, small, large in pages(both, listing):
                    goal = "met" if large <= MAX_RATIO * small else "missed"
                    figures = f"{small:.2f} ms | {large:.2f} ms | {large / small:.2f}"
                    lines.append(f"| `{listing.name}` | {page} | {figures} | {goal} |")
    print(text := "\n".join(lines))
    save_report("lists", text)


if __name__ == "__main__":
    main()
