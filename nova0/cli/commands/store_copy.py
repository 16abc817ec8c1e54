"""Copy the database from SQLite to PostgreSQL, or back, and verify every row.

SOURCE and TARGET are each a file or a postgresql:// URL. The target must be empty, and the source is not modified. If
the command is interrupted, run it again to resume. Other local users can see command-line arguments, so put the
password in ~/.pgpass instead of the URL.

To switch databases, run `nova0 down` (guests keep running), copy the database, set the `store` option and run
`nova0 up` (docs/how-to/postgresql.md).

Example:
    $ sudo nova0 store copy /var/lib/nova0/store.sqlite postgresql://nova0@db/nova0
    copied database 4f1c09d2 to postgresql://db/nova0: 5210 rows, all verified
"""

import argparse

from nova0.cli.output import Progress, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", metavar="SOURCE", help="a SQLite file or a postgresql:// URL")
    parser.add_argument("target", metavar="TARGET", help="a new file, or the URL of an empty database")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.machine import processes, settings
    from nova0.controller.db import access
    from nova0.controller.db.backends import factory
    from nova0.controller.db.transfer import copying

    state_path, progress = settings.state_path(args), Progress(args.json)
    try:
        with access.refusals(), access.connected(factory.located(args.source)) as source:
            with source.snapshot():
                copying.present(source)
            place = factory.located(args.target)
            access.refuse_foreign_file(place)
            with access.connected(place, write=True) as target:
                copied = copying.copy(source, target, progress.stage)
            in_use = source.commit_mark() != copied.store.mark or bool(processes.holder(state_path, "controller"))
    finally:
        progress.end()
    store_id = copied.store.store_id

    def print_text() -> None:
        print(f"copied database {store_id[:8]} to {target.shown}: {copied.rows} rows, all verified")
        if in_use:
            print(
                "a controller is running, and its later writes are not in the copy. "
                "To move a cloud, run `nova0 down` first"
            )

    return Result({"store_id": store_id, "rows": copied.rows, "written": copied.written, "in_use": in_use}, print_text)
