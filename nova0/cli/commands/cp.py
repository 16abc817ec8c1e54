"""Copy a file to or from a server.

A path on a server has the form SERVER:PATH, and is relative to the user's home directory. If the destination is a
directory, the file keeps its name. The guest needs only SSH and a shell. An interrupted copy leaves an existing
destination unchanged. To copy a directory, pipe `tar` through `nova0 exec`.

Example:
    $ nova0 cp notes.txt web:
    $ nova0 cp web:/etc/hostname .
"""

import argparse

from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", metavar="FILE", help="local file, or SERVER:PATH")
    parser.add_argument("destination", metavar="DESTINATION", help="SERVER:PATH, or a local file or directory")
    server_names.configure_login(parser)


def run(args: argparse.Namespace) -> int:
    from pathlib import Path

    from nova0.cli.failure import Failure
    from nova0.cli.output import show_json
    from nova0.cli.servers import file_copy, secure_shell

    source, destination = file_copy.remote(args.source), file_copy.remote(args.destination)
    if source and not destination:
        size = file_copy.download(secure_shell.command_line(args, source.server), source.path, Path(args.destination))
    elif destination and not source:
        if not Path(args.source).is_file():
            raise Failure(f"{args.source} is not a file: see `nova0 cp --help`")
        size = file_copy.upload(
            secure_shell.command_line(args, destination.server), Path(args.source), destination.path
        )
    else:
        raise Failure("exactly one path must have the form SERVER:PATH, as in `nova0 cp notes.txt web:`", code=2)
    if args.json:
        show_json({"source": args.source, "destination": args.destination, "bytes": size})
    return 0
