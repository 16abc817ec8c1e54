"""Delete a backup plan. Its existing backups are kept.

Example:
    $ nova0 backup-plan rm 3f2a9c1e
    plan 3f2a9c1e is deleted; its backups are kept: see `nova0 image list`
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("plan", metavar="PLAN", help="plan ID, as shown by `nova0 backup-plan`")


def run(args: argparse.Namespace) -> Result | int:
    from nova0.cli.backups import plans

    cloud, plan = plans.find(args)
    if plans.is_for_cloud(plan):
        from nova0.cli.backups import cloud_plans

        return cloud_plans.remove(args, plan)
    cloud.delete("nova0", f"/backup-plans/{plan['id']}")
    where = "volume backups" if plan["makes"] == "backup" else "volume list --snapshots"
    return Result(
        {"removed": [plan["id"]]},
        f"plan {plan['id'][:8]} is deleted; its backups are kept: see `nova0 "
        f"{where if plan['volume_id'] else 'image list'}`",
    )
