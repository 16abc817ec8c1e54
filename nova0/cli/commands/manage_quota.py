"""Show or set a project's quota of compute in the store, whether or not the controller runs.

Example:
    $ sudo nova0 manage quota class instances=30 cores=-1
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("project", metavar="PROJECT", help="its name or id")
    parser.add_argument("limits", nargs="*", metavar="NAME=N", help="-1 is no limit")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.store import offline

    wanted = {name: value for name, _, value in (word.partition("=") for word in args.limits)}
    with offline.api(args) as api:
        path = f"/v2.1/os-quota-sets/{api.named('/identity/v3/projects', args.project, 'project')['id']}"
        if wanted:
            api.ask("PUT", path, {"quota_set": wanted})
        quota = api.ask("GET", f"{path}/detail")["quota_set"]
    rows = [{"name": name} | one for name, one in quota.items() if name != "id"]
    return offline.show(args, rows, "name", "limit", "in_use")
