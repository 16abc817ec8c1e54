"""Save a screenshot of a server as a PNG file.

If the controller is unreachable, the command still works when run on the server's host.

Example:
    $ nova0 screenshot first out.png
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    parser.add_argument("file", metavar="FILE", help="output file; overwritten if it exists")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before what speaks to the cloud is imported
    from nova0.cli.consoles import ways
    from nova0.cli.failure import Failure

    with ways.to(args) as way:
        picture = way.screenshot()
    try:
        with open(args.file, "wb") as file:
            file.write(picture)
    except OSError as error:
        raise Failure(f"{args.file}: {error.strerror}") from error
    return 0
