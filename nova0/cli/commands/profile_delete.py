"""Delete a profile. The servers that were launched with it do not change.

Example:
    $ nova0 profile delete small
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="PROFILE", help="profile name or ID")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    profile = nouns.PROFILE.find(cloud, args.name)
    cloud.delete("nova0", f"/profiles/{profile['id']}")
    return Result(profile, f"profile {profile['name']} is deleted")
