"""List the project's volumes or volume snapshots.

Example:
    $ nova0 volume list
    NAME   STATUS     SIZE    TYPE         SERVER  AGE
    data   in-use     20 GiB  __DEFAULT__  web1    2 d
    spare  available  5 GiB   __DEFAULT__  -       3 h
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--snapshots", action="store_true", help="list snapshots instead of volumes")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import age, show_json, show_table
    from nova0.cli.servers import host_view
    from nova0.cli.volumes.volumes import SERVICE, name_of

    cloud, key = Cloud.of(args), "snapshots" if args.snapshots else "volumes"
    found = list(cloud.pages(SERVICE, f"/{key}/detail", key, sort="name:asc"))
    if args.json:
        show_json(found)
        return 0
    service, others = (SERVICE, "volumes") if args.snapshots else ("compute", "servers")
    names = {one["id"]: name_of(one) for one in cloud.pages(service, f"/{others}", others)}
    rows = []
    for one in found:
        ids = [one["volume_id"]] if args.snapshots else [each["server_id"] or "-" for each in one["attachments"]]
        kind = f"{one.get('volume_type')}{' (encrypted)' if one.get('encrypted') else ''}"
        more = [*([] if args.snapshots else [kind]), ", ".join(names.get(id, id) for id in ids) or "-"]
        made = age(host_view.age_s(one["created_at"].partition(".")[0] + "Z"))
        rows.append([name_of(one), one["status"], f"{one['size']} GiB", *more, made])
    columns = ["NAME", "STATUS", "SIZE", *(["VOLUME"] if args.snapshots else ["TYPE", "SERVER"]), "AGE"]
    making = "snapshot VOLUME" if args.snapshots else "create NAME 10"
    show_table(columns, rows, empty=f"no {key}: create one with `nova0 volume {making}`")
    return 0
