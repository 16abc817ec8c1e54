"""Log in to a server or run a command on it over SSH.

By default, the command uses the key that `nova0 up` created. The connection is tunneled through the API and the
server's host, because this machine has no route to the server's address.

Example:
    $ nova0 ssh first
    $ nova0 ssh first uname -a
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    remote = parser.add_argument(
        "remote", nargs=argparse.REMAINDER, metavar="COMMAND", help="command to run instead of a shell"
    )
    remote.required = False  # argparse names it as missing otherwise
    parser.add_argument("--user", "-l", help="login user (default: the image's os_admin_user, or root)")
    parser.add_argument("--identity", "-i", metavar="FILE", help="private key (default: the key created by `nova0 up`)")
    parser.add_argument("--tunnel", action="store_true", help=argparse.SUPPRESS)


def run(args: argparse.Namespace) -> int:
    from nova0.cli.servers import secure_shell

    if args.tunnel:
        from nova0.cli import compat

        compat.warn_tunnel()
    return secure_shell.login(args)
