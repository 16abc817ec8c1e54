"""Log in to a server or run a command on it over SSH.

By default, the command uses the key that `nova0 up` or `nova0 launch` created. It waits for a guest that is still
booting. The connection is tunneled through the API and the server's host, because this machine has no route to the
server's address.

Example:
    $ nova0 ssh first
    $ nova0 ssh first uname -a
"""

import argparse

from nova0.cli.servers import server_names


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    remote = parser.add_argument(
        "remote", nargs=argparse.REMAINDER, metavar="COMMAND", help="command to run instead of a shell"
    )
    remote.required = False  # argparse names it as missing otherwise
    server_names.configure_login(parser)
    parser.add_argument("--tunnel", action="store_true", help=argparse.SUPPRESS)


def run(args: argparse.Namespace) -> int:
    from nova0.cli.servers import secure_shell

    if args.tunnel:
        from nova0.cli import compat

        compat.warn_tunnel()
    secure_shell.become([*secure_shell.command_line(args, args.name, prefers_ssh=True), *args.remote])
