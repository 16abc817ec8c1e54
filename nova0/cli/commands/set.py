"""Change a server's description, or the variables and other settings of an OCI container.

A new description does not restart the server. For other settings, the disk is kept, and a running container is
stopped and started again, unless nothing changes. Variables that are not named keep their values. An empty value
returns --entrypoint, --user, --workdir, --stop-timeout or --health-cmd to its default, and --healthcheck returns the
whole health check to that of the image. `nova0 show` prints the settings.

Example:
    $ nova0 set web --env TZ=Europe/Berlin --unset-env DEBUG --restart always
    web has the new settings, and was restarted
    $ nova0 set web --env-file app.env --command ""
    $ nova0 set db --stop-timeout 120 --healthcheck
    $ nova0 set db --description "Orders of the shop"
"""

import argparse
from typing import TYPE_CHECKING, Any

from nova0.cli.commands import launch
from nova0.cli.output import Result
from nova0.cli.servers import application_options, server_names

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    server_names.configure_one(parser)
    parser.add_argument("--description", metavar="TEXT", help='new description of any server, or "" for none')
    parser.add_argument("--env", action="append", metavar="NAME=VALUE", help="set a variable; repeatable")
    launch.configure_env_file(parser)
    parser.add_argument("--unset-env", action="append", metavar="NAME", help="remove a variable; repeatable")
    parser.add_argument(
        "--command", dest="container_command", metavar="LINE", help='new command, or "" for the command of the image'
    )
    parser.add_argument("--restart", choices=launch.RESTART_POLICIES, help="new restart policy")
    parser.add_argument("--unset-tmpfs", action="append", metavar="PATH", help="remove a tmpfs; repeatable")
    application_options.configure(parser, "user of the program")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import following
    from nova0.cli.servers import application_settings, exits, servers

    has_options = application_options.given(args) or args.user is not None or args.unset_tmpfs
    if not (
        args.env or args.env_file or args.unset_env or args.restart or args.container_command is not None or has_options
    ):
        if args.description is not None:
            cloud, args.no_wait = Cloud.of(args), False
            changed = _describe(cloud, server := servers.find(cloud, args.server), args.description)
            outcome = "has the new description" if changed else "already has this description"
            return following.result(cloud, args, server, outcome, changed=changed)
        raise Failure(
            "specify at least one of --env, --env-file, --unset-env, --command, --restart and the other settings",
            code=2,
        )
    if both := application_settings.env_of(args).keys() & (args.unset_env or ()):
        raise Failure(f"{min(both)} cannot be given to both --env and --unset-env", code=2)
    application_settings.read_env_files(args)
    env = application_settings.env_of(args)
    changes: dict[str, Any] = {"restart": application_settings.restart_of(args)} if args.restart else {}
    if args.container_command is not None:
        changes["command"] = application_settings.command_of(args)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    path = f"/servers/{server['id']}/application"
    old = cloud.get("nova0", f"{path}/secrets")["application"]
    if unknown := set(args.unset_env or ()) - old["env"].keys() - env.keys():
        hint = f"to override a variable of the image, use --env {min(unknown)}="
        raise Failure(f"{server['name']} does not set the variable {min(unknown)}: {hint}")
    if has_options and "tmpfs" not in old:
        raise Failure("the controller runs an earlier release, which lacks these settings: upgrade it first")
    changes |= application_settings.options_of(args, old.get("health_check_settings"))
    removed = [one.rstrip("/") for one in args.unset_tmpfs or ()]
    if unknown := set(removed) - old.get("tmpfs", {}).keys():
        raise Failure(
            f"{server['name']} has no tmpfs on {min(unknown)}: see `nova0 show {servers.typed_for(cloud, server)}`"
        )
    if (check := changes.get("health_check")) is not None and "Test" not in check:
        changes["health_check"] = _check_from_registry(cloud, server, old) | check
    merged = {"env": env | dict.fromkeys(args.unset_env or ())}
    if tmpfs := dict.fromkeys(removed) | changes.pop("tmpfs", {}):
        merged["tmpfs"] = tmpfs
    is_described = args.description is not None and _describe(cloud, server, args.description)
    old["health_check"] = old.get("health_check_settings")
    if (
        all(old[key].get(name) == value for key in merged for name, value in merged[key].items())
        and old | changes == old
    ):
        args.no_wait = False
        outcome = "has the new description" if is_described else "already has these settings"
        return following.result(cloud, args, server, outcome, changed=is_described)
    following.follow(cloud, args, server, ("PATCH", "nova0", path), {"application": changes | merged})
    if server["status"] == "ACTIVE" and not (args.no_wait or args.json):
        exits.warn_of_early_exit(cloud, server)
    then = "was restarted" if server["status"] == "ACTIVE" else "is stopped"
    return following.result(cloud, args, server, f"has the new settings, and {then}", changed=True)


def _describe(cloud: "Cloud", server: dict[str, Any], description: str) -> bool:
    """Set the server's description, and return whether it has changed."""
    cloud.ask("PUT", "compute", f"/servers/{server['id']}", json={"server": {"description": description or None}})
    return description != (server["description"] or "")


def _check_from_registry(cloud: "Cloud", server: dict[str, Any], application: dict[str, Any]) -> dict[str, Any]:
    """Return the health check that an earlier release has dropped from the image, or nothing if the image has it."""
    from nova0.cli.failure import Failure
    from nova0.cli.servers import applications, servers
    from nova0.objects import oci

    if application["image_has_health_check"]:
        return {}
    if application["source"]:
        latest = applications.latest(cloud, server, application, None, {}, with_health_check=True)
        if latest.health_check and latest.health_check.get("Test", oci.NO_CHECK) != oci.NO_CHECK:
            if not latest.is_current:
                raise Failure(
                    f"the check of this version is unknown: run `nova0 update {servers.typed_for(cloud, server)}` first"
                )
            return latest.health_check
    raise Failure(f"the image of {server['name']} has no health check: give one with --health-cmd")
