"""List the project's notes.

Example:
    $ nova0 notes
    TITLE
    shopping
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no arguments."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud

    notes = Cloud.of(args).get("notes", "/notes")["notes"]
    return Result(notes, Rows(["TITLE"], [[note["title"]] for note in notes], empty="no notes"))
