"""Connect to a server's serial console.

The server does not need a network. At the start of a line, `~.` disconnects, `~r` sends an `stty` command that sets the
guest's terminal size to match yours, and `~~` sends one tilde. As with SSH, the guest can send escape sequences to your
terminal. Several users can be connected at once. `nova0 log` shows earlier output.

If the controller is unreachable, the command still works when run on the server's host.

Example:
    $ nova0 console first
    $ printf 'uptime\\r' | nova0 console first
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before what speaks to the cloud is imported
    from nova0.cli.consoles import serial, ways

    with ways.to(args) as way, way.connect("serial") as console:
        return serial.attach(console, args.name)
