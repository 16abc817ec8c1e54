"""Show or set a project's compute and volume quotas in the database, whether or not the controller is running.

While the controller runs, `nova0 quota` covers the quotas of all services.

Example:
    $ sudo nova0 manage quota class instances=30 cores=-1 gigabytes=200
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("project", metavar="PROJECT", help="project name or ID")
    parser.add_argument("limits", nargs="*", metavar="NAME=N", help="quotas to set; -1 means no limit")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import project_quotas
    from nova0.cli.failure import Failure
    from nova0.cli.store import offline

    wanted = project_quotas.assignments(args.limits)
    with offline.api(args) as api:
        project_id = api.named("/identity/v3/projects", args.project, "project")["id"]
        compute, volume = f"/v2.1/os-quota-sets/{project_id}", f"/volume/v3/os-quota-sets/{project_id}"
        before = api.ask("GET", volume)["quota_set"]
        of_volumes = {name: wanted.pop(name) for name in list(wanted) if name in before and name != "id"}
        if of_volumes:
            api.ask("PUT", volume, {"quota_set": of_volumes})
        try:
            if wanted:
                api.ask("PUT", compute, {"quota_set": wanted})
        except Failure:
            api.ask("PUT", volume, {"quota_set": {name: before[name] for name in of_volumes}})
            raise
        quota = api.ask("GET", f"{compute}/detail")["quota_set"] | api.ask("GET", f"{volume}?usage=true")["quota_set"]
    rows = [{"name": name} | one for name, one in quota.items() if name != "id"]
    return offline.table(rows, "name", "limit", "in_use")
