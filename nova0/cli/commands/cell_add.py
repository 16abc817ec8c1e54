"""Add another cloud as a cell of this one.

Create the token with `nova0 cell token` on the other cloud. This command reads it from standard input, or prompts for
it. For an existing cell, the command replaces the address and the credential. It requires the admin role.

Example:
    $ nova0 cell add east < east.token
    added the cell east with 2 hosts: `nova0 launch --cell east` creates a server there
"""

import argparse

from nova0.cli.output import Result, counted

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the cell, its availability zone and its region")
    parser.add_argument("--token-file", metavar="FILE", help="read the token from this file")
    parser.add_argument(
        "--url", help="address of the cell, if it differs from the one in the token (https://HOST:PORT)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import cells

    cloud = cells.administrator(args)
    wanted = {"name": args.name, "token": cells.read_token(args.token_file)} | ({"url": args.url} if args.url else {})
    cell = cloud.post("nova0", "/cells", {"cell": wanted})["cell"]
    cells.write_regions(cloud)
    hosts = counted(cell["hosts"], "host")
    return Result(
        cell, f"added the cell {args.name} with {hosts}: `nova0 launch --cell {args.name}` creates a server there"
    )
