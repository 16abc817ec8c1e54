"""Show or set a project's quotas in all services.

Without PROJECT, the command uses your own project. Each NAME=N sets a limit, where N is a number, -1 for no limit, or
"default". A limit may be lower than the usage: nothing is deleted, and new resources are refused. `ram` and
`image_size_total` are in MiB. A quota without a usage limits each object separately, such as the records of one zone.

Setting a limit, or naming another project, requires the admin role. If OS_CLOUD is not set, the command uses the
`nova0-admin` credentials when this machine has them.

Example:
    $ nova0 quota demo instances=30 snapshots=-1
    QUOTA      SERVICE  USED  LIMIT
    instances  compute  10    30
    snapshots  volume   7     unlimited
    $ nova0 quota demo instances=default
    $ nova0 quota
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("project", nargs="?", metavar="PROJECT", help="project name or ID (default: your project)")
    parser.add_argument("limits", nargs="*", metavar="NAME=N", help="quotas to set")
    parser.add_argument("--user", metavar="USER", help="use the compute quotas of this user within the project")
    parser.add_argument("--reset", action="store_true", help="restore the defaults of all quotas that are not named")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import near
    from nova0.cli.cloud import project_quotas, workflows
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    project, words = args.project, args.limits
    if project and "=" in project:
        project, words = None, [project, *words]
    wanted = {
        name: project_quotas.parse_limit(f"{name}={text}", text)
        for name, text in project_quotas.assignments(words).items()
    }
    cloud = workflows.connect(args)
    project_id = Cloud.of(args).project_id if project is None else project_quotas.find(cloud, "project", project)
    path = f"/quotas/{project_id}"
    query = {} if args.user is None else {"user_id": project_quotas.find(cloud, "user", args.user)}
    quotas = cloud.get("nova0", path, **query)["quotas"]
    names = [one["name"] for one in quotas]
    for unknown in (name for name in wanted if name not in names):
        raise Failure(f"no quota {unknown!r}: {near.instead(unknown, names, '`nova0 quota`')}", code=2)
    if limits := dict.fromkeys(names if args.reset else ()) | wanted:
        quotas = cloud.ask("PUT", "nova0", path, params=query, json={"limits": limits}).json()["quotas"]
    rows = [
        [one["name"], one["service"], one["used"], "unlimited" if one["limit"] < 0 else one["limit"]]
        for one in quotas
        if not limits or one["name"] in limits
    ]
    cells = [["-" if cell is None else cell for cell in row] for row in rows]
    return Result(quotas, Rows(["QUOTA", "SERVICE", "USED", "LIMIT"], cells))
