"""Use an existing iSCSI LUN as a volume, with its data.

This command requires the admin role.

Example:
    $ nova0 volume manage media nas iqn.2000-01.org.example:media/1
    created volume media (500 GiB): attach it with `nova0 volume attach media SERVER`
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new volume")
    parser.add_argument("pool", metavar="POOL", help="an iSCSI pool from volume_backends, as POOL or HOST@POOL")
    parser.add_argument("lun", metavar="TARGET/NUMBER", help="the target's name and the number of the LUN")
    parser.add_argument("--project", metavar="PROJECT", help="owner of the volume (default: your project)")
    parser.add_argument("--type", metavar="TYPE", help="volume type (default: the project's default type)")
    parser.add_argument("--bootable", action="store_true", help="allow servers to boot from the volume")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving
    from nova0.cli.servers import servers
    from nova0.cli.volumes import volumes

    cloud = moving.administrator(args)
    project_id = nouns.PROJECT.find(cloud, args.project)["id"] if args.project else Cloud.of(args).project_id
    volumes.refuse_taken(cloud, args.name, all_tenants="true", project_id=project_id)
    wanted = {"name": args.name, "host": args.pool, "ref": {"source-name": args.lun}, "volume_type": args.type}
    wanted |= {"bootable": args.bootable, "nova0:project_id": project_id}
    answer = cloud.ask("POST", volumes.SERVICE, "/os-volume-manage", json={"volume": wanted})
    id = answer.json()["volume"]["id"]
    try:
        made = volumes.outcome(cloud, args, answer, id, all_tenants="true")
    except Failure:
        if cloud.get(volumes.SERVICE, f"/volumes/{id}")["volume"]["status"] == "error":  # A retry needs its name.
            volumes.follow(cloud, args, ("DELETE", f"/volumes/{id}"), None, id)
        raise
    attach = f"nova0 volume attach {servers.typed(args.name)} SERVER"
    return Result(made, f"created volume {args.name} ({made.get('size')} GiB): attach it with `{attach}`")
