"""Show a shared directory or device, and where each server has it.

Example:
    $ nova0 share show media
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SHARE", help="share name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import workflows

    share = nouns.chosen(workflows.connect(args).get("nova0", "/shares")["shares"], args.name, "share")
    fields = [(key, share[key]) for key in ("name", "id", "kind", "host", "source")]
    fields.append(("access", "read-only" if share["read_only"] else "read-write"))
    if share["kind"] == "directory":
        fields.append(("backed up", "yes" if share.get("backup") else "no"))
    for one in share["attachments"]:
        place = f" at {one['path']}" if one["path"] else ""
        fields.append(("server", f"{one['server']}{place}{' (read-only)' if one['read_only'] else ''}"))
    return Result(share, Fields(fields))
