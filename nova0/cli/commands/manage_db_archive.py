"""Move old rows of deleted resources from the database to a file.

Run this command on the controller. It selects the same rows as `nova0 manage db purge` and appends each to FILE as one
line of JSON, with the table name and columns. Rows are flushed to disk before they are removed from the database, so a
crash can leave duplicates in the file. Only the file's owner can read it.

To prevent the controller from purging the rows first, set deleted_rows_days to 0 or to more than --days.

Example:
    $ sudo nova0 manage db archive deleted.jsonl --days 30 --yes
    deleted before 2026-10-30 18:00 UTC: 1200 servers, 2600 actions, 9100 events, 3 faults, 2600 operations, 14 images
    removed 15517 rows; the database is now 3.1 MB (was 21.4 MB)
"""

import argparse
from pathlib import Path
from typing import Any

from nova0.cli.commands import manage_db_purge
from nova0.cli.output import Result

JSON = True
_BEGINS = b'{"table":'


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="archive file to create or append to")
    manage_db_purge.configure(parser)


def run(args: argparse.Namespace) -> Result:
    import msgspec

    from nova0.cli.failure import Failure
    from nova0.cli.store import purging
    from nova0.system import atomic_file

    def keep(table: str, rows: list[dict[str, Any]]) -> None:
        lines = b"".join(msgspec.json.encode({"table": table, "row": row}) + b"\n" for row in rows)
        try:
            atomic_file.append(args.file, lines)
        except OSError as error:
            raise Failure(
                f"{args.file}: {error.strerror}; rows that were not archived are still in the database"
            ) from None

    if args.file.is_file():
        with args.file.open("rb") as file:
            if file.read(len(_BEGINS)) not in (b"", _BEGINS):
                raise Failure(f"{args.file} exists and is not an archive: choose another file", code=2)
    return purging.run(args, f"Move these rows into {args.file}?", keep)
