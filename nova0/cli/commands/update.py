"""Update an OCI container to the newest image of its tag.

The command does nothing if the registry has no new image. Otherwise, it pulls the image, takes a snapshot with the
volumes and the settings, and replaces the root disk. The settings, volumes, shares and addresses are kept. The work
continues on the controller if this command is interrupted (see `nova0 operation`).

If the new program exits while it is watched, the command offers to restore the snapshot, and exits with code 1. With
--healthy, the container must also pass its health check. After a rollback, the previous version is watched in the same
way. A rollback does not undo changes in shares. A stopped server stays stopped, so its new version is not verified.

A successful update keeps the two newest snapshots of updates. It deletes the others, and the earlier images of the tag
that no server or snapshot uses.

Example:
    $ nova0 update web
    web is updated to nginx:latest (5f2a9c1e77b0)
    $ nova0 update db docker://postgres:17.6 --rollback
    $ nova0 ps --updates
"""

import argparse
from typing import TYPE_CHECKING, Any

from nova0.cli import nouns, number
from nova0.cli.output import Progress, Result, say

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="server name or ID")
    parser.add_argument(
        "image", nargs="?", metavar="IMAGE", help="docker://NAME:TAG or an existing image (default: the current tag)"
    )
    parser.add_argument("--rollback", action="store_true", help="restore the snapshot if the new version fails")
    parser.add_argument("--healthy", action="store_true", help="fail unless the container passes its health check")
    parser.add_argument(
        "--watch", type=number.whole(1), metavar="S", help="seconds for which the program must stay up (default: 15)"
    )
    parser.add_argument("--no-volumes", action="store_true", help="leave the volumes out of the snapshot")
    parser.add_argument(
        "--discard-data", action="store_true", help="erase the image's VOLUME paths that have no volume or share"
    )
    parser.add_argument("--registry-user", metavar="USER", help="log in to the registry")


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli import terminal
    from nova0.cli.cloud import workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import application_settings, applications, servers, shares, snapshots
    from nova0.deprecation import warn_user
    from nova0.objects import oci

    is_pulled = args.image is None or args.image.startswith("docker://")
    if args.registry_user and not is_pulled:
        raise Failure("--registry-user applies only to an IMAGE that starts with docker://", code=2)
    cloud = Cloud.of(args)
    server = servers.find(cloud, args.server)
    name, shown = server["name"], {"id": server["id"], "name": server["name"], "snapshot": None, "deleted": []}
    application = cloud.get("nova0", f"/servers/{server['id']}/application")["application"]
    if is_pulled:
        login = applications.login_of(args.registry_user)
        latest = applications.latest(cloud, server, application, args.image, login)
        if latest.is_current:
            return Result(shown | {"outcome": "current"}, f"{name} is up to date: it runs {latest.described}")
    application_settings.warn_of_covered_workdir(application, name)
    body = {"server_id": server["id"], "roll_back": args.rollback, "with_volumes": not args.no_volumes}
    body |= {"discard_data": _may_discard(args, name, application["unmounted_volumes"])}
    body |= {"watch_s": args.watch} if args.watch else {}
    body |= {"healthy": True} if args.healthy else {}
    writable = [one for one in shares.of_server(cloud, server) if one["kind"] in ("directory", "file")]
    if names := [f"{one['name']} ({one['path']})" for one in writable if not one["read_only"]]:
        where = f"the share{'s' * (len(names) > 1)} {', '.join(names)}"
        warn_user(terminal.cell(f"a rollback cannot undo what the new version writes to {where}"))
    volumes = [] if args.no_volumes else [one["id"] for one in server["os-extended-volumes:volumes_attached"]]
    if others := ", ".join(snapshots.running_neighbors(cloud, server, volumes)):
        warn_user(terminal.cell(f"a rollback also undoes the writes of {others} to the volumes that {name} can change"))
    if is_pulled:
        progress = Progress(quiet=args.json)
        try:
            body, version = body | applications.source_of_update(cloud, latest, login, progress), latest.described
        finally:
            progress.end()
    else:
        image = nouns.IMAGE.find(cloud, args.image)
        body, version = body | {"image_id": image["id"]}, f"{image['name']} ({oci.short_digest(image) or image['id']})"
    with servers.with_way_out(cloud, server):
        operation = workflows.start(cloud, "update-application", body)
    for _ in workflows.results(cloud, operation, quiet=args.json):
        pass
    results = operation["results"]
    outcome = next((one["outcome"] for one in results if one["kind"] == "server"), "unchanged")
    snapshot = next((one for one in results if one["outcome"] == "created"), None)
    deleted = [{key: one[key] for key in ("kind", "id", "name")} for one in results if one["outcome"] == "deleted"]

    def print_text() -> None:
        if outcome == "current":
            say(f"{name} is up to date: it runs {version}")
        elif snapshot and not operation["error"]:
            say(f"{name} is updated to {version}{'' if server['status'] == 'ACTIVE' else ', and is still stopped'}")
            say(f"to go back, run `nova0 snapshot restore {servers.typed(name)} {snapshot['name']}`")
            for one in results:
                if one["outcome"] in ("deleted", "kept"):
                    say(f"{one['outcome']} the old {one['kind']} {one['name']}{one['error'] and ': '}{one['error']}")

    shown |= {"outcome": outcome, "snapshot": snapshot and snapshot["name"], "deleted": deleted}
    Result(shown, print_text).show(args.json)
    if snapshot and outcome == "crashed":
        raise Failure(_offer_rollback(cloud, args, server, snapshot, operation))
    if outcome in ("rolled back", "rollback failed"):
        raise Failure(f"{operation['error']}. See `nova0 log {servers.typed(name)}`")
    workflows.check(cloud, operation)
    if _is_unhealthy(operation):
        warn_user(f"the health check of {name} fails: see `nova0 show {servers.typed(name)}`")
    if outcome == "updated" and not body["discard_data"]:  # The new image can have other VOLUME paths.
        application_settings.warn_of_unmounted_volumes(cloud, server["id"], name)
    return 0


def _is_unhealthy(operation: dict[str, Any]) -> bool:
    return any(one["outcome"] == "unhealthy" for one in operation["results"])


def _may_discard(args: argparse.Namespace, name: str, paths: list[str]) -> bool:
    """Return whether the update erases VOLUME paths. Raise Failure unless the user agrees."""
    import sys

    from nova0.cli import asking, terminal
    from nova0.cli.failure import Failure
    from nova0.deprecation import warn_user

    if not paths:
        return False
    loss = terminal.cell(f"the update erases the data in {', '.join(paths)}, where {name} has no volume or share")
    if args.discard_data:
        warn_user(loss)
    elif not sys.stdin.isatty():
        raise Failure(f"{loss}. Move the data to a volume, or use --discard-data", code=2)
    elif not asking.agrees(f"{loss[0].upper()}{loss[1:]}. Update it anyway?"):
        raise Failure("nothing was done")
    return True


def _offer_rollback(
    cloud: "Cloud", args: argparse.Namespace, server: dict[str, Any], snapshot: dict[str, Any], update: dict[str, Any]
) -> str:
    """Restore the snapshot if the user agrees on a terminal, and return the message with which the command fails."""
    import sys

    from nova0.cli import asking, terminal
    from nova0.cli.cloud import workflows
    from nova0.cli.servers import servers

    name, problem = servers.typed_for(cloud, server), update["error"]
    question = f"{problem}. Restore the snapshot {snapshot['name']}? Data that was written since then is lost."
    if args.json or args.rollback or not sys.stdin.isatty() or not asking.agrees(terminal.cell(question)):
        command = f"nova0 snapshot restore {name} {snapshot['name']} --start"
        return f"{problem}. See `nova0 log {name}`. To go back, run `{command}`"
    rollback = workflows.start(cloud, "roll-back-application", {"operation_id": update["id"]})
    for _ in workflows.results(cloud, rollback):
        pass
    if rollback["status"] != "done":
        return f"{rollback['error'] or 'the rollback was cancelled'}. See `nova0 log {name}`"
    health = ", although its health check fails" if _is_unhealthy(rollback) else ""
    return f"{problem}. Now the previous version runs again{health}. See `nova0 log {name}`"
