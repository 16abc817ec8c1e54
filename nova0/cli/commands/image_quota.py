"""Show or set a project's image quotas.

The quotas limit the number and total size (MiB) of images, and the number and size (bytes) of each image's properties.
An administrator can override the configured defaults (quota.image_...). Use -1 for no limit, or "default" to remove an
override.

Example:
    $ OS_CLOUD=nova0-admin nova0 image quota demo --count 500 --size-mb -1
    QUOTA                 LIMIT  USED
    image_count_total     500    3
    image_size_total      -1     41
    image_property_quota  128    -
    image_property_bytes  65536  -
"""

import argparse

JSON = True
OPTIONS = {
    "count": ("image_count_total", "maximum number of images"),
    "size_mb": ("image_size_total", "maximum total image size in MiB"),
    "properties": ("image_property_quota", "maximum properties per image"),
    "property_bytes": ("image_property_bytes", "maximum size of an image's properties in bytes"),
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("project", metavar="PROJECT", help="project name or ID")
    for option, (_, what) in OPTIONS.items():
        parser.add_argument(f"--{option.replace('_', '-')}", metavar="N", help=what)


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.cli.output import show_json, show_table

    wanted = {}
    for option, (name, _) in OPTIONS.items():
        given = getattr(args, option)
        if given is None:
            continue
        try:
            wanted[name] = None if given == "default" else int(given)
        except ValueError:
            flag = f"--{option.replace('_', '-')}"
            raise Failure(f"{flag} {given}: give a number, -1 for no limit, or default", code=2) from None
    settings.load(args)
    cloud = Cloud.named()
    projects = cloud.get("identity", "/projects")["projects"]
    found = [project["id"] for project in projects if args.project in (project["id"], project["name"])]
    if len(found) != 1:
        raise Failure(f"found {len(found)} projects named {args.project}: see `{cloud.openstack} project list`")
    path = f"/image-quotas/{found[0]}"
    answer = cloud.ask("PUT", "nova0", path, json=wanted).json() if wanted else cloud.get("nova0", path)
    if args.json:
        show_json(answer)
        return 0
    show_table(
        ["QUOTA", "LIMIT", "USED"],
        [[name, limit, answer["used"].get(name, "-")] for name, limit in answer["limits"].items()],
    )
    return 0
