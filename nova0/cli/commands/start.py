"""Start stopped or paused servers and wait until they are running.

If a server is not found, the command reports it, starts the others and exits with code 1.

If the controller is unreachable, the command still works when run on the server's host.

Example:
    $ nova0 start web1 web2
    web1 is running
    web2 is already running
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers.server_names import configure

__all__ = ["JSON", "configure", "run"]

JSON = True


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import own_guests
    from nova0.cli.servers import acting

    return own_guests.unless_asked(args, acting.start, own_guests.start, "starting")
