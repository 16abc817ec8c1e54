"""Copy a file or a directory out of a backup of the whole cloud. It never overwrites anything.

The copy belongs to you, and only you can read it. To keep the owners and modes of a directory's files, give a target
that ends in .tar, or - for standard output. `nova0 backup files` lists what can be fetched.

Example:
    $ nova0 backup fetch web /etc/nginx/nginx.conf
    /home/user/nginx.conf: 1447 bytes from backup 000012-20261224T030000Z
    $ nova0 backup fetch --volume data /photos photos.tar --backup 000003-20261215T030000Z
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

from nova0.cli.backups import options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    options.add_file_source(parser)
    parser.add_argument("path", metavar="PATH", help="the file or the directory in the backup")
    parser.add_argument(
        "target", nargs="?", default=".", metavar="TARGET", help="a new local name, a directory, or - (default: .)"
    )


def run(args: argparse.Namespace) -> Result | int:
    import os
    import sys

    from nova0.cli import terminal
    from nova0.cli.backups import files
    from nova0.cli.failure import Failure
    from nova0.objects.backup_files import path_of

    if args.target == "-" and (args.json or sys.stdout.isatty()):
        raise Failure("the target - needs a pipe or a file as standard output, and no --json", code=2)
    target = Path(args.target).absolute()
    if target.is_dir():
        target /= os.fsdecode(path_of(args.path).rpartition(b"/")[2]) or args.name.replace("/", "_")
    if args.target != "-" and (os.path.lexists(target) or not target.parent.is_dir()):
        raise Failure(
            f"{target} {'already exists' if target.parent.is_dir() else 'has no directory'}: name another target"
        )
    with files.opened(args) as source:
        is_directory, contents = source.fetch(args.path)
        notes = list(source.notes())
        if args.target == "-":
            size = sum(map(terminal.raw(sys.stdout).buffer.write, contents))
        else:
            size = _save(contents, target, args.path, notes, unpacks=is_directory and target.suffix != ".tar")
    for note in () if args.json else notes:
        terminal.complain(f"warning: {note}")
    result = {"backup": source.backup, "file": target, "bytes": size, "notes": notes}
    return 0 if args.target == "-" else Result(result, f"{target}: {size} bytes from backup {source.backup}")


def _save(contents: Iterator[bytes], target: Path, path: str, notes: list[str], *, unpacks: bool) -> int:
    from nova0.cli.servers import directory_copy
    from nova0.system import atomic_file

    def write(_command: Any, _input: Any, file: IO[bytes]) -> int:
        file.writelines(contents)
        return 0

    if unpacks:
        return directory_copy.download(write, path, target, notes.append)  # type: ignore[arg-type]
    with atomic_file.writing(target) as file:
        return sum(map(file.write, contents))
