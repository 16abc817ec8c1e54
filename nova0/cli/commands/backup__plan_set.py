"""Change a backup plan. Only root on the controller can change a plan for the whole cloud.

With --to, the plan continues in another repository, and the backups in the former one stay. So do those that the
new one already has, unless you pass --prune-existing. Repeat the present destination to store new S3 credentials.

To rotate USB disks, mount each further disk at the same place and pass --add-disk. All of them have the same key.

Example:
    $ sudo nova0 backup-plan set 3f2a9c1e --at 04:30 --keep-monthly 12
"""

import argparse

from nova0.cli import number
from nova0.cli.backups import plan_options
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("plan", metavar="PLAN", help="plan ID, as shown by `nova0 backup-plan`")
    how_often = parser.add_mutually_exclusive_group()
    for period in ("daily", "weekly"):
        how_often.add_argument(f"--{period}", dest="period", action="store_const", const=period, help=f"run {period}")
    parser.add_argument(
        "--keep", type=number.whole(1), action=plan_options.Keep, metavar="N", help="keep the newest N backups"
    )
    plan_options.add(parser)
    disks = parser.add_argument_group("rotated disks").add_mutually_exclusive_group()
    disks.add_argument(
        "--add-disk", action="store_const", const=True, help="also use the disk that is now mounted at the destination"
    )
    disks.add_argument("--forget-disk", metavar="ID", help="stop using this disk, whose ID `backup-plan show` lists")


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli.backups import plans

    cloud, plan = plans.find(args)
    if plans.is_for_cloud(plan):
        from nova0.cli.backups import cloud_plans

        return cloud_plans.change(args, plan)
    given = {"period": args.period, "rotation": args.keep} | plan_options.project_schedule(args, bool(plan.get("time")))
    body = {"backup_plan": {name: value for name, value in given.items() if value}}
    plan = cloud.ask("PATCH", "nova0", f"/backup-plans/{plan['id']}", json=body).json()["backup_plan"]
    return Result(plan, f"plan {plan['id'][:8]}: {plans.when(plan)}, {plans.kept(plan)} are kept")
