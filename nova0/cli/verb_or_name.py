"""Decides whether a word is a verb or a name, in a line such as `nova0 snapshot list` that is valid either way."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.servers import servers
from nova0.deprecation import warn_user

_BACKUP_VERBS = ("list", "ls", "verify", "test", "prune")


def resolve(args: argparse.Namespace) -> Any:
    """Return `args` if the word is a path or names an existing object. Otherwise, parse the line for the verb.

    Raise Failure if the cloud cannot be asked, and SystemExit if the line is not valid for the verb.
    """
    word, parser, rest = args.as_verb
    kind = args.parser._get_positional_actions()[0].metavar
    if kind == "PATH" and not _is_backup_verb(args, word):
        effect = ", so nothing is listed, verified, tested or pruned" * (word in _BACKUP_VERBS and not _has_mode(args))
        warn_user(f"{word!r} is used as the path ./{word}{effect}; the command of that name is `{parser.prog} PATH`")
    elif kind != "PATH" and _exists(Cloud.of(args), kind, word):
        warn_user(f"a {kind.lower()} is named {word!r}, so this line refers to it and does not run `{parser.prog}`")
    else:
        shared = {name: getattr(args, name) for name in ("command", "config_file", "debug")}
        return parser.parse_args(rest, argparse.Namespace(**shared))
    return args


def _is_backup_verb(args: argparse.Namespace, word: str) -> bool:
    """Return whether `nova0 backup WORD` means the verb. Scripts for release 0.4.0 write a backup to the file WORD."""
    from nova0.cli.backups.destinations import plans_here
    from nova0.controller.recovery import archive

    if word not in _BACKUP_VERBS or _has_mode(args) or archive.is_backup(Path(word)):
        return False
    return sys.stdin.isatty() or sys.stdout.isatty() or bool(plans_here(args))


def _has_mode(args: argparse.Namespace) -> bool:
    """Return whether an option says what `nova0 backup` does, so that the word can only be its path."""
    return bool(args.all or args.verify or args.list or args.prune or args.no_images or args.encrypt)


def _exists(cloud: Cloud, kind: str, name: str) -> bool:
    if kind == "SERVER":
        return bool(servers.called(cloud, name))
    if kind == "PROJECT" and not cloud.is_admin:
        return name == cloud.project_name
    service, key = {"VOLUME": ("block-storage", "volumes"), "PROJECT": ("identity", "projects")}[kind]
    return any(one["name"] == name for one in cloud.pages(service, f"/{key}", key, name=name))
