"""Show a server's serial console log.

Guest output is untrusted, so control characters such as escape and bell are printed in escaped form (\\u001b). Use
--raw only when you redirect to a file or trust the guest.

If the controller is unreachable, the command still works when run on the server's host.

Example:
    $ nova0 log first --lines 20
    $ nova0 log first --follow
"""

import argparse
import re
from collections.abc import Callable

from nova0.cli import number

_ENDS = re.compile("\r+\n")  # a serial line ends its lines so


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    parser.add_argument("--lines", type=number.whole(0), metavar="N", help="show only the last N lines")
    parser.add_argument("--raw", action="store_true", help="print control characters without escaping them")
    parser.add_argument("--follow", "-f", action="store_true", help="keep printing new output until Ctrl-C")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.cluster import own_guests
    from nova0.cli.failure import NoCloud
    from nova0.cli.servers import servers

    try:
        cloud = Cloud.of(args)
        server = servers.find(cloud, args.name)
    except NoCloud as why:
        with own_guests.console(args, args.name, why) as read:
            return _show(args, read)
    return _show(args, lambda lines: servers.console(cloud, server["id"], lines))


def _show(args: argparse.Namespace, read: Callable[[int | None], str]) -> int:
    import sys
    import time

    from nova0.cli import terminal

    out = terminal.raw(sys.stdout) if args.raw else sys.stdout

    def wrote(lines: int | None = None) -> str:
        text = read(lines)
        return text if args.raw else _ENDS.sub("\n", text).rstrip("\r")

    text = "" if args.lines == 0 else wrote(args.lines)
    print(text, end="" if text.endswith("\n") or not text else "\n", flush=True, file=out)
    if args.follow:
        terminal.stop_when_unread()
    shown = wrote() if args.follow else ""
    while args.follow:
        time.sleep(1)  # the API has no way to follow a console
        now = wrote()
        fresh = now[len(shown) :] if now.startswith(shown) else now
        print(fresh, end="", flush=True, file=out)
        shown = now
    return 0
