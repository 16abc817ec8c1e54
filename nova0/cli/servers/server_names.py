"""What commands that act on servers take: their names, and whether to wait for the end."""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="+", metavar="SERVER", help="server names or IDs")
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the API accepts the request")


def configure_one(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument("--no-wait", action="store_true", help="return as soon as the API accepts the request")


def configure_login(parser: argparse.ArgumentParser) -> None:
    """Add the options of the commands that connect over SSH."""
    parser.add_argument("--user", "-l", help="login user (default: the image's os_admin_user, or root)")
    parser.add_argument("--identity", "-i", metavar="FILE", help="private key (default: the key that nova0 created)")
