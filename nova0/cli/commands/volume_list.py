"""List the project's volumes or volume snapshots.

Administrators, and users on the controller's machine, also see the host and pool of each volume. A replicated volume
does not depend on that host, which only manages it.

Example:
    $ nova0 volume list
    NAME   STATUS     SIZE    TYPE         SERVER  AGE
    data   in-use     20 GiB  __DEFAULT__  web1    2 d
    spare  available  5 GiB   __DEFAULT__  -       3 h
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result, age, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--snapshots", action="store_true", help="list snapshots instead of volumes")
    parser.add_argument("--all", action="store_true", help="include all projects (admin only)")


def run(args: argparse.Namespace, volume: str | None = None) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import host_view
    from nova0.cli.volumes.volumes import SERVICE, name_of

    cloud, key = Cloud.of(args), "snapshots" if args.snapshots else "volumes"
    viewer = host_view.with_host_names(cloud) if args.all or not args.json else cloud
    if args.all and not viewer.is_admin:
        raise Failure("--all requires the admin role: set OS_CLOUD=nova0-admin on the controller")
    scope = {"all_tenants": "true"} if args.all or viewer is not cloud else {}
    scope |= {"project_id": cloud.project_id} if scope and not args.all else {}
    only = {"volume_id": nouns.VOLUME.find(viewer, volume, **scope)["id"]} if volume else {}
    found = list(viewer.pages(SERVICE, f"/{key}/detail", key, sort="name:asc", **scope, **only))

    def print_text() -> None:
        service, others = (SERVICE, "volumes") if args.snapshots else ("compute", "servers")
        names = {one["id"]: name_of(one) for one in viewer.pages(service, f"/{others}", others, **scope)}
        projects = nouns.project_names(viewer) if args.all else {}
        has_hosts = viewer.is_admin and not args.snapshots
        rows = []
        for one in found:
            ids = [one["volume_id"]] if args.snapshots else [each["server_id"] or "-" for each in one["attachments"]]
            kind = f"{one.get('volume_type')}{' (encrypted)' if one.get('encrypted') else ''}"
            more = [*([] if args.snapshots else [kind]), ", ".join(names.get(id, id) for id in ids) or "-"]
            if has_hosts:
                host, _, pool = (one["os-vol-host-attr:host"] or "-@-").partition("#")[0].partition("@")
                more += [host, pool]
            if args.all:
                owner = one.get("os-vol-tenant-attr:tenant_id") or one["os-extended-snapshot-attributes:project_id"]
                more.append(projects.get(owner, owner))
            made = age(host_view.age_s(one["created_at"].partition(".")[0] + "Z"))
            rows.append([name_of(one), one["status"], f"{one['size']} GiB", *more, made])
        columns = ["NAME", "STATUS", "SIZE", *(["VOLUME"] if args.snapshots else ["TYPE", "SERVER"])]
        columns += [*(["HOST", "POOL"] if has_hosts else []), *(["PROJECT"] if args.all else []), "AGE"]
        making = "snapshot VOLUME" if args.snapshots else "create NAME 10"
        show_table(columns, rows, empty=f"no {key}: create one with `nova0 volume {making}`")

    return Result(found, print_text)
