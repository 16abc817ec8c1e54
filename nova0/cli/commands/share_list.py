"""List the shared directories and devices, the permissions for nesting, and the servers that use them.

Example:
    $ nova0 share list
    NAME   KIND       HOST  SOURCE      ACCESS     SERVERS
    media  directory  lab1  /srv/media  read-only  jellyfin
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """Add no options."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    shares = workflows.connect(args).get("nova0", "/shares")["shares"]
    rows = [
        [
            *(one[key] or "-" for key in ("name", "kind", "host", "source")),
            "read-only" if one["read_only"] else "read-write",
            ", ".join(attachment["server"] for attachment in one["attachments"]) or "-",
        ]
        for one in shares
    ]
    empty = "no shares: an administrator creates one with `nova0 share create NAME SOURCE`"
    return Result(shares, Rows(["NAME", "KIND", "HOST", "SOURCE", "ACCESS", "SERVERS"], rows, empty=empty))
