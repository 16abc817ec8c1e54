"""Type into a server's serial console, also where it has no network.

At the beginning of a line `~.` leaves, `~r` types the `stty` line that gives a shell there this terminal's size, and
`~~` is one tilde. The guest steers this terminal, as it does through ssh. Others may be connected at the same time;
what came before is in `nova0 log`. While the controller does not answer, a machine of the cluster reaches its own
guests.

Example:
    $ nova0 console first
    $ printf 'uptime\\r' | nova0 console first
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="name or id of the server")


def run(args: argparse.Namespace) -> int:
    from gevent import monkey

    monkey.patch_all()  # before what speaks to the cloud is imported
    from nova0.cli.consoles import serial, ways

    with ways.to(args) as way, way.connect("serial") as console:
        return serial.attach(console, args.name)
