"""Open a shell on a server.

A container is entered through its host, and needs no SSH server, network or password. For other servers, and with
--identity, the command connects like `nova0 ssh`. It waits for a guest that is still booting. With --json, it prints
the ssh command line instead of running it.

Example:
    $ nova0 shell web
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    server_names.configure_login(parser)


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.servers import secure_shell

    command = secure_shell.command_line(args, args.name, prefers_ssh=args.json)
    if not args.json:
        secure_shell.become(command)
    return Result({"command": command})
