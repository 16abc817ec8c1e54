"""Show a server's screen in a VNC viewer of this machine, or print its address for a browser.

On a desktop it starts vncviewer or remote-viewer. Otherwise, and with --port, it prints where on loopback a viewer of
this user finds the screen. While the controller does not answer, a machine of the cluster reaches its own guests.

Example:
    $ nova0 vnc first
    $ nova0 vnc first --url
"""

import argparse

from nova0.cli import number


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="name or id of the server")
    how = parser.add_mutually_exclusive_group()
    how.add_argument("--port", type=number.port, metavar="PORT", help="listen on this port, and start no viewer")
    how.add_argument("--url", action="store_true", help="only print an address for a browser, good for ten minutes")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before what speaks to the cloud is imported
    from nova0.cli.consoles import viewer, ways

    with ways.to(args) as way:
        if args.url:
            print(way.url("vnc"))
            return 0
        return viewer.serve(way, args.port)
