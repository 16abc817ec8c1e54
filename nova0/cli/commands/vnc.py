"""Open a server's graphical console in a VNC viewer, or print a browser URL.

On a desktop, the command starts vncviewer or remote-viewer. Otherwise, or with --port, it prints a loopback address to
which the current user can connect a viewer.

If the controller is unreachable, the command still works when run on the server's host.

Example:
    $ nova0 vnc first
    $ nova0 vnc first --url
"""

import argparse

from nova0.cli import number


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    how = parser.add_mutually_exclusive_group()
    how.add_argument(
        "--port", type=number.port, metavar="PORT", help="listen on this port instead of starting a viewer"
    )
    how.add_argument("--url", action="store_true", help="only print a browser URL, valid for ten minutes")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before what speaks to the cloud is imported
    from nova0.cli.consoles import viewer, ways

    with ways.to(args) as way:
        if args.url:
            print(way.url("vnc"))
            return 0
        return viewer.serve(way, args.port)
