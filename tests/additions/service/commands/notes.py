"""List the project's notes.

Example:
    $ nova0 notes
    shopping
"""

import argparse

JSON = False


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no arguments."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud

    for note in Cloud.of(args).get("notes", "/notes")["notes"]:
        print(note["title"])
    return 0
