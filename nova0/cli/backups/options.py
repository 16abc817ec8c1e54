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
