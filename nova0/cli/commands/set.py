"""Change the variables, the command or the restart policy of an OCI container.

The disk is kept. A running container is stopped and started again, unless nothing changes. Variables that are not
named keep their values. `nova0 show` prints the current settings.

Example:
    $ nova0 set web --env TZ=Europe/Berlin --unset-env DEBUG --restart always
    web has the new settings, and was restarted
    $ nova0 set web --env-file app.env --command ""
"""

import argparse

from nova0.cli.commands import launch
from nova0.cli.output import Result
from nova0.cli.servers import server_names

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("--env", action="append", metavar="NAME=VALUE", help="set a variable; repeatable")
    launch.configure_env_file(parser)
    parser.add_argument("--unset-env", action="append", metavar="NAME", help="remove a variable; repeatable")
    parser.add_argument(
        "--command", dest="container_command", metavar="LINE", help='new command, or "" for the command of the image'
    )
    parser.add_argument("--restart", choices=launch.RESTART_POLICIES, help="new restart policy")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import application_settings, servers

    if not (args.env or args.env_file or args.unset_env or args.restart or args.container_command is not None):
        raise Failure("specify at least one of --env, --env-file, --unset-env, --command and --restart", code=2)
    if both := application_settings.env_of(args).keys() & (args.unset_env or ()):
        raise Failure(f"{min(both)} cannot be given to both --env and --unset-env", code=2)
    application_settings.read_env_files(args)
    env = application_settings.env_of(args)
    changes: dict[str, object] = {"restart": application_settings.restart_of(args)} if args.restart else {}
    if args.container_command is not None:
        changes["command"] = application_settings.command_of(args)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/application"
    old = cloud.get("nova0", f"{path}/secrets")["application"]
    if unknown := set(args.unset_env or ()) - old["env"].keys() - env.keys():
        hint = f"to override a variable of the image, use --env {min(unknown)}="
        raise Failure(f"{server['name']} does not set the variable {min(unknown)}: {hint}")
    wanted = env | dict.fromkeys(args.unset_env or ())
    if all(old["env"].get(name) == value for name, value in wanted.items()) and old | changes == old:
        args.no_wait = False
        return following.result(cloud, args, server, "already has these settings", changed=False)
    following.follow(cloud, args, server, ("PATCH", "nova0", path), {"application": changes | {"env": wanted}})
    then = "was restarted" if server["status"] == "ACTIVE" else "is stopped"
    return following.result(cloud, args, server, f"has the new settings, and {then}", changed=True)
