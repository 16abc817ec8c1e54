"""Copy files or directories to or from a server.

A path on a server has the form SERVER:PATH, and is relative to the user's home directory. If the destination is a
directory, each source keeps its name. An interrupted copy of a single file leaves an existing destination unchanged.

An OCI container needs no programs for this, and a container of either kind can be stopped. Its host then does the
work with the rights of the container's root, and gives new files to the container's user or to --user. Other guests
need a shell, `tar` for directories, and SSH unless they are containers.

Special files are skipped, and so are downloaded links that lead outside their directory. The command names everything
that it has not copied, and then exits with code 1.

Example:
    $ nova0 cp notes.txt web:
    $ nova0 cp web:/etc/hostname .
    $ nova0 cp -r site *.conf web:/srv
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", nargs="+", metavar="FILE", help="local path, or SERVER:PATH")
    parser.add_argument("destination", metavar="DESTINATION", help="SERVER:PATH, or a local file or directory")
    parser.add_argument("--recursive", "-r", action="store_true", help="copy directories with their contents")
    server_names.configure_login(parser)


def run(args: argparse.Namespace) -> Result | int:
    from functools import cache, partial
    from pathlib import Path

    from nova0.cli import terminal
    from nova0.cli.failure import Failure
    from nova0.cli.servers import directory_copy, file_copy, secure_shell

    names_no_server = not any(map(file_copy.remote, [*args.source, args.destination]))
    remote = partial(file_copy.remote, with_project=names_no_server)  # DIRECTORY/NAME:X is otherwise a local path.
    target, local = remote(args.destination), Path(args.destination)
    if any(bool(remote(one)) == bool(target) for one in args.source):
        raise Failure(
            "either all sources or the destination must have the form SERVER:PATH, as in `nova0 cp notes.txt web:`",
            code=2,
        )
    for path in map(Path, args.source if target else ()):
        if not (path.is_file() or (args.recursive and path.is_dir())):
            raise Failure(f"{path} is not a file: {'add -r to copy it' if path.is_dir() else 'see `nova0 cp --help`'}")
    guest = cache(partial(secure_shell.runner, args))
    if args.source[1:] and not (
        file_copy.is_directory(guest(target.server), target.path) if target else local.is_dir()
    ):
        raise Failure(f"{args.destination} is not a directory, which several sources need")
    errors: list[str] = []

    def copy(text: str) -> int:
        if source := remote(text):
            if args.recursive and file_copy.is_directory(guest(source.server), source.path):
                return directory_copy.download(guest(source.server), source.path, local, errors.append)
            return file_copy.download(guest(source.server), source.path, local)
        assert target is not None
        if Path(text).is_dir():
            return directory_copy.upload(guest(target.server), text, target.path, errors.append)
        return file_copy.upload(guest(target.server), Path(text), target.path)

    size = 0
    for text in args.source:
        try:
            size += copy(text)
        except OSError as error:
            errors.append(f"{text} was not copied completely: {error}")
        except Failure as failure:
            if not args.source[1:]:
                raise
            errors.append(failure.message)
    for message in errors:
        terminal.complain(message)
    if errors:
        return 1
    return Result({"source": args.source[0], "sources": args.source, "destination": args.destination, "bytes": size})
