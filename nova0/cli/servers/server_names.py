"""What commands that act on servers take: their names, and whether to wait for the end."""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="+", metavar="SERVER", help="server names or IDs")
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the API accepts the request")


def configure_one(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the API accepts the request")
