"""Show a backup plan: its schedule, where its copies are, what it omits, and its last results.

Example:
    $ nova0 backup-plan show 3f2a9c1e
"""

import argparse

from nova0.cli.output import Result, show_fields

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("plan", nargs="?", metavar="PLAN", help="plan ID, which is optional if there is only one plan")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.backups import plans

    _, plan = plans.find(args)

    def print_text() -> None:
        target = next(
            (f"{key.removesuffix('_id')} {plan[key]}" for key in ("server_id", "volume_id", "tag") if plan[key]),
            "the whole cloud",
        )
        fields = [("id", plan["id"]), ("target", target), ("schedule", plans.when(plan)), ("keeps", plans.kept(plan))]
        fields += [("also keeps", plans.also_kept(plan))] if plans.is_for_cloud(plan) else []
        fields += [("stored in", plan.get("stored_in")), *(("omits", one) for one in plan.get("omits", ()))]
        for one in plan["last_runs"]:
            label = one.get("server_id") or one["volume_id"]
            fields += [(label, f"{one['time']}, {one['error'] or ('running' if one.get('running') else 'done')}")]
            fields += [("  omits", what) for what in one.get("omitted", ())]
        if plans.is_for_cloud(plan):
            fields += [
                ("encrypted", "yes" if plan["encrypted"] else "no"),
                *(("warning", one) for one in plan["warnings"]),
            ]
            fields += [("tests", f"every {plan['test_every_days']} days" if plan["test_every_days"] else "off")]
            fields += [("tests download", plans.downloads(plan))]
            if len(plan.get("disks", ())) > 1:
                fields += [
                    (f"disk {one['id']}", f"last backup {one['last_backup_at'] or 'not yet'}") for one in plan["disks"]
                ]
            fields += [("next backup", plan["next_run_at"] or "paused until `nova0 store accept`")]
            fields += [(f"{job['status']} {job['kind']}", job["stage"] or job["started_at"]) for job in plan["jobs"]]
            for label, job in (("last backup", plan["last_backup"]), ("last test", plan["last_test"])):
                fields += [(label, plans.outcome(job))]
                fields += [
                    (f"  {kind}", line) for kind in ("error", "note") for line in (job or {}).get(f"{kind}s", ())
                ]
        show_fields(fields)

    return Result(plan, print_text)
