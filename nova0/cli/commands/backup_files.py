"""List the files of a server, a volume or a share in a backup of the whole cloud.

A server appears as it sees itself, with its volumes at their paths. This works for containers, and for ext4 and XFS,
also in partitions and LVM. Opening a disk takes some seconds, or about a minute without KVM
(docs/how-to/restore-files.md).

Example:
    $ nova0 backup files web /etc/nginx
    MODE        OWNER  SIZE  MODIFIED              NAME
    -rw-r--r--  0:0    1447  2026-12-20T09:12:40Z  nginx.conf
"""

import argparse
import stat

from nova0.cli.backups import options
from nova0.cli.output import Result, Rows

JSON = True
_TYPES = {"file": stat.S_IFREG, "directory": stat.S_IFDIR, "symlink": stat.S_IFLNK}


def configure(parser: argparse.ArgumentParser) -> None:
    options.add_file_source(parser)
    parser.add_argument("path", nargs="?", default="/", metavar="PATH", help="a directory or a file (default: /)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import terminal
    from nova0.cli.backups import files

    with files.opened(args) as source:
        listed = source.list(args.path)
    for note in () if args.json else listed["notes"]:
        terminal.complain(f"warning: {note}")
    rows = [
        [
            stat.filemode(_TYPES.get(one["kind"], 0) | one["mode"]),
            f"{one['uid']}:{one['gid']}",
            one["size"] if one["kind"] == "file" else "-",
            one["modified_at"],
            one["name"] + (f" -> {one['target']}" if one["kind"] == "symlink" else ""),
        ]
        for one in listed["files"]
    ]
    table = Rows(["MODE", "OWNER", "SIZE", "MODIFIED", "NAME"], rows, empty=f"{args.path} is empty in {source.backup}")
    return Result({"backup": source.backup} | listed, table)
