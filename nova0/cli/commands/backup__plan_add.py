"""Schedule backups of the whole cloud, a server, a volume or all servers with a tag.

With --all, the controller saves every disk, the database and the keys in a repository each night, and tests them.
It keeps all backups of the last 48 hours, and leaves alone those that the repository already has.
Run it as root on the controller. S3 credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The other plans
keep their copies in this cloud (docs/how-to/backup.md).

A server's plan saves its root disk and its volumes as of one instant. By default, volumes get snapshots, which are lost
if the volume's host is lost. Use --backups to create volume backups instead.

A plan needs quota for one more copy than it keeps. If the project's plans will not fit its quotas, the command still
creates the plan, and prints a warning with the command that raises them.

Example:
    $ sudo nova0 backup-plan add --all --to /mnt/nas/nova0 --encrypt
    $ nova0 backup-plan add web1
    plan 3f2a9c1e: daily, the newest 7 are kept; the first backup starts in a minute
    $ nova0 backup-plan add --tag prod --weekly --keep 4
    $ nova0 backup-plan add --volume data --backups
"""

import argparse

from nova0.cli import nouns, number
from nova0.cli.backups import plan_options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("server", nargs="?", metavar="SERVER", help="server name or ID")
    which.add_argument("--tag", metavar="TAG", help="back up all servers with this tag, including servers tagged later")
    which.add_argument("--volume", metavar="VOLUME", help="volume name or ID")
    which.add_argument("--all", action="store_true", help="back up the whole cloud, at 02:00 unless --at is given")
    parser.add_argument("--backups", action="store_true", help="create volume backups instead of volume snapshots")
    parser.add_argument("--weekly", action="store_true", help="run weekly instead of daily")
    parser.add_argument(
        "--keep",
        type=number.whole(1),
        default=7,
        action=plan_options.Keep,
        metavar="N",
        help="backups to keep per server or volume (default: 7), or with --all in any case (default: 1)",
    )
    plan_options.add(parser)


def run(args: argparse.Namespace) -> int:
    import sys
    from contextlib import suppress

    from nova0.cli.backups import plans
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import servers

    if args.all:
        from nova0.cli.backups import cloud_plans

        return cloud_plans.add(args)
    schedule, cloud = plan_options.project_schedule(args), Cloud.of(args)
    if args.volume is not None:
        which = {"volume_id": nouns.VOLUME.find(cloud, args.volume)["id"]}
    else:
        which = {"tag": args.tag} if args.server is None else {"server_id": servers.find(cloud, args.server)["id"]}
    which["makes"] = "backup" if args.backups else "snapshot"
    wanted = {**which, **schedule, "period": "weekly" if args.weekly else "daily", "rotation": args.keep}
    plan = cloud.post("nova0", "/backup-plans", {"backup_plan": wanted})["backup_plan"]
    start = "" if schedule else "; the first backup starts in a minute"
    Result(
        plan,
        lambda: print(f"plan {plan['id'][:8]}: {plans.when(plan)}, the newest {args.keep} are kept{start}"),
        # The controller of an earlier release does not say where the copies are.
        *([f"the copies are stored in {plan['stored_in']}"] if "stored_in" in plan else []),
        *(f"the plan omits {what}" for what in plan.get("omits", ())),
    ).show(args.json)
    with suppress(Failure):  # The plan exists, even if the controller is too old or too busy for this request.
        if warning := cloud.get("nova0", "/backup-plan-quotas")["warning"]:
            print(f"nova0: warning: {cloud.qualify_hints(warning)}", file=sys.stderr)
    return 0
