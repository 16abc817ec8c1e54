"""List the shared directories and devices, the permissions for nesting, and the servers that use them.

Example:
    $ nova0 share list
    NAME   KIND       HOST  SOURCE      ACCESS     SERVERS
    media  directory  lab1  /srv/media  read-only  jellyfin
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """Add no options."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    cloud = workflows.connect(args)
    shares = cloud.get("nova0", "/shares")["shares"]
    title, *projects = nouns.project_column(cloud, [one["project_id"] for one in shares])
    rows = [
        [
            *(one[key] or "-" for key in ("name", "kind", "host", "source")),
            "read-only" if one["read_only"] else "read-write",
            ", ".join(attachment["server"] for attachment in one["attachments"]) or "-",
            *project,
        ]
        for one, project in zip(shares, projects, strict=True)
    ]
    empty = "no shares: an administrator creates one with `nova0 share create NAME SOURCE`"
    return Result(shares, Rows(["NAME", "KIND", "HOST", "SOURCE", "ACCESS", "SERVERS", *title], rows, empty=empty))
