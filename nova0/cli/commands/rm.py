"""Delete servers and their disks, and wait for completion.

If a server is not found, the command reports it, deletes the others and exits with code 1.

Example:
    $ nova0 rm first frist
    nova0: no server 'frist': did you mean first? (`nova0 ps` lists them)
    first is deleted
"""

import argparse

from nova0.cli.output import Result
from nova0.cli.servers.server_names import configure

__all__ = ["JSON", "configure", "run"]

JSON = True


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import acting

    outcomes = acting.delete(Cloud.of(args), args.names, wait=not args.no_wait)
    return acting.tell(outcomes, f"deleting {' '.join(args.names)} ...", args.json)
