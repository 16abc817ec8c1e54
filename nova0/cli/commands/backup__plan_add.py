"""Have a server, or all servers with a tag, backed up daily or weekly.

Example:
    $ nova0 backup-plan add web1
    plan 3f2a9c1e: daily, the newest 7 are kept; the first begins in a minute
    $ nova0 backup-plan add --tag prod --weekly --keep 4
"""

import argparse

from nova0.cli import number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("server", nargs="?", metavar="SERVER", help="name or id")
    which.add_argument("--tag", metavar="TAG", help="all servers that have it, now or later")
    parser.add_argument("--weekly", action="store_true", help="instead of daily")
    parser.add_argument("--keep", type=number.whole(1), default=7, metavar="N", help="backups of each (default 7)")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    which = {"tag": args.tag} if args.server is None else {"server_id": servers.find(cloud, args.server)["id"]}
    wanted = {**which, "period": "weekly" if args.weekly else "daily", "rotation": args.keep}
    plan = cloud.post("nova0", "/backup-plans", {"backup_plan": wanted})["backup_plan"]
    if args.json:
        show_json(plan)
    else:
        print(f"plan {plan['id'][:8]}: {plan['period']}, the newest {args.keep} are kept; the first begins in a minute")
    return 0
