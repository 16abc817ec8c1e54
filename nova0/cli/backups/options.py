"""Defines the options that several commands for backups share."""

from __future__ import annotations

import argparse

DESTINATION = "a directory, HOST:/DIRECTORY, https://SERVER/BUCKET/PREFIX or s3://BUCKET/PREFIX"


def add_key_file(parser: argparse._ActionsContainer) -> None:
    parser.add_argument(
        "--key-file",
        metavar="FILE",
        help="file with the recovery key, or - for standard input (default: the key of a plan, or a prompt)",
    )


def add_destination(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", nargs="?", metavar="PATH", help=f"{DESTINATION} (default: that of the only plan)")


def add_file_source(parser: argparse.ArgumentParser) -> None:
    """Add the arguments that select a server, a volume or a share in a backup."""
    parser.add_argument("name", metavar="SERVER", help="server name or ID, or that of the volume or the share")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--volume", action="store_true", help="the name is that of a volume")
    kind.add_argument("--share", action="store_true", help="the name is that of a share")
    parser.add_argument("--device", metavar="DEVICE", help="read only this disk of the server, such as vdb")
    parser.add_argument("--backup", metavar="NAME", help="a name from `nova0 backup list` (default: the newest)")
    parser.add_argument(
        "--from",
        dest="source",
        metavar="DESTINATION",
        help="read this repository directly, which needs no running cloud",
    )
    add_key_file(parser)
