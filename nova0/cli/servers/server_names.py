"""What commands that act on servers take: their names, and whether to wait for the end."""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="+", metavar="SERVER", help="names or ids")
    parser.add_argument("--no-wait", action="store_true", help="return when the API has taken the request")


def configure_one(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="name or id")
    parser.add_argument("--no-wait", action="store_true", help="return when the API has taken the request")
