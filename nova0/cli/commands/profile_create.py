"""Store options of `nova0 launch` under a name.

Everyone in the project can read the profile, including its copies of the user data and of the variables from
--env-file. The names of flavors, networks and keys are looked up at each launch.

Example:
    $ nova0 profile create small --memory 1G --lan --user-data setup.yaml
    $ nova0 launch debian web --profile small --memory 2G
"""

import argparse

from nova0.cli.commands import launch
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new profile")
    launch.configure_server(parser)
    launch.configure_env_file(parser)
    for action in parser._actions:
        action.type = None  # The values are stored as text, and `profiles.collect` checks them.


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import application_settings, profiles, servers

    application_settings.read_env_files(args)
    wanted = {"name": args.name, "options": profiles.collect(args, launch.configure_server)}
    profile = Cloud.of(args).post("nova0", "/profiles", {"profile": wanted})["profile"]
    return Result(
        profile, f"created profile {args.name}: use it with `nova0 launch --profile {servers.typed(args.name)}`"
    )
