"""Run a program on a server, and exit with its status.

Unlike with `nova0 ssh`, the guest's shell does not interpret the arguments. Options for nova0 go before SERVER. The
command connects like `nova0 shell`, so a container needs no SSH server. With --json, it prints the exit status and the
output at the end.

Example:
    $ nova0 exec web -- touch 'my file'
    $ nova0 exec web -- sh -c 'ls | wc -l'
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    parser.add_argument("remote", nargs=argparse.REMAINDER, metavar="COMMAND", help="program and its arguments")
    server_names.configure_login(parser)


def run(args: argparse.Namespace) -> Result:
    import shlex
    import subprocess
    import sys

    from nova0.cli.failure import Failure
    from nova0.cli.servers import secure_shell

    words = args.remote[1:] if args.remote[:1] == ["--"] else args.remote
    if not words or words[0].startswith("-"):
        raise Failure("specify options first and a program last, as in `nova0 exec --json SERVER -- uname -a`", code=2)
    command = [*secure_shell.command_line(args, args.name), shlex.join(words)]
    if not args.json:
        if sys.stdin.isatty() and sys.stdout.isatty():
            command.insert(-2, "-t")  # Interactive programs, such as an editor, need a terminal.
        secure_shell.become(command)
    done = subprocess.run(command, capture_output=True, check=False)
    output = {name: getattr(done, name).decode(errors="replace") for name in ("stdout", "stderr")}
    return Result({"exit_code": done.returncode, **output}, code=done.returncode)
