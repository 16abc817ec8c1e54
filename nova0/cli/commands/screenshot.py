"""Save what a server's screen shows as a PNG.

While the controller does not answer, a machine of the cluster reaches its own guests.

Example:
    $ nova0 screenshot first out.png
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="name or id of the server")
    parser.add_argument("file", metavar="FILE", help="where to write it; what is there is replaced")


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
