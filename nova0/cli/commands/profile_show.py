"""Show the options that a profile stores. With --json, the output includes secret values and the user data in base64.

Example:
    $ nova0 profile show small
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Fields, Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="PROFILE", help="profile name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import profiles

    profile = nouns.PROFILE.find(Cloud.of(args), args.name)
    fields = [("name", profile["name"]), ("id", profile["id"]), ("options", profiles.described(profile))]
    return Result(profile, Fields(fields))
