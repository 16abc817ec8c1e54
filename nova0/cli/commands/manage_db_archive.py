"""Move rows of what was deleted long ago from the store into a file; run it on the controller.

The same rows as `nova0 manage db purge` removes. They are added to FILE, a line of JSON each with its table and its
columns, and are on disk there before they leave the store; after a crash a row may stand there twice. Only its owner
can read it. So that the controller does not purge them first, set deleted_rows_days to 0, or to more than --days.

Example:
    $ sudo nova0 manage db archive deleted.jsonl --days 30 --yes
    deleted before 2026-10-30 18:00 UTC: 1200 servers, 2600 actions, 9100 events, 3 faults, 2600 operations, 14 images
    removed 15517 rows; the store has 3.1 MB, 21.4 MB before
"""

import argparse
from pathlib import Path
from typing import Any

from nova0.cli.commands import manage_db_purge

JSON = True
_BEGINS = b'{"table":'


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="is made, or added to")
    manage_db_purge.configure(parser)


def run(args: argparse.Namespace) -> int:
    import msgspec

    from nova0 import atomic_file
    from nova0.cli.failure import Failure
    from nova0.cli.store import purging

    def keep(table: str, rows: list[dict[str, Any]]) -> None:
        lines = b"".join(msgspec.json.encode({"table": table, "row": row}) + b"\n" for row in rows)
        try:
            atomic_file.append(args.file, lines)
        except OSError as error:
            raise Failure(f"{args.file}: {error.strerror}; what is not in it is still in the store") from None

    if args.file.is_file():
        with args.file.open("rb") as file:
            if file.read(len(_BEGINS)) not in (b"", _BEGINS):
                raise Failure(f"{args.file} is there, and is no archive: name another file", code=2)
    return purging.run(args, f"Move these rows into {args.file}?", keep)
