"""Create a volume, either empty or from an image, a snapshot or another volume.

Example:
    $ nova0 volume create data 20
    created volume data (20 GiB): attach it with `nova0 volume attach data SERVER`
"""

import argparse

from nova0.cli import nouns
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new volume")
    parser.add_argument(
        "size", nargs="?", type=int, metavar="GIB", help="size in GiB (default for a copy: the size of the source)"
    )
    parser.add_argument("--image", metavar="IMAGE", help="create the volume from this image")
    parser.add_argument("--snapshot", metavar="SNAPSHOT", help="create the volume from this volume snapshot")
    parser.add_argument("--volume", metavar="VOLUME", help="clone this volume")
    parser.add_argument("--server", metavar="SERVER", help="store the volume on the host of this server")
    parser.add_argument(
        "--type", metavar="TYPE", help="volume type (default: the project's default type, or the source's type)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import details, servers
    from nova0.cli.volumes import volumes

    if sum(map(bool, (args.image, args.snapshot, args.volume))) > 1:
        raise Failure("use only one of --image, --snapshot and --volume", code=2)
    if args.size is None and not (args.snapshot or args.volume):
        raise Failure(
            f"specify the size in GiB, for example: nova0 volume create {servers.typed(args.name)} 10", code=2
        )
    if args.server and (args.snapshot or args.volume):
        raise Failure("--server cannot be used for a copy, which is stored in the pool of its source", code=2)
    cloud = Cloud.of(args)
    volumes.refuse_taken(cloud, args.name)
    wanted = {"name": args.name, "size": args.size, "volume_type": args.type}
    if args.image:
        wanted["imageRef"] = nouns.IMAGE.find(cloud, args.image)["id"]
    elif args.snapshot:
        wanted["snapshot_id"] = nouns.SNAPSHOT.find(cloud, args.snapshot)["id"]
    elif args.volume:
        wanted["source_volid"] = nouns.VOLUME.find(cloud, args.volume)["id"]
    body = {"volume": wanted}
    if args.server:
        found = servers.find(cloud, args.server)
        if found["tenant_id"] != cloud.project_id:
            raise Failure(f"{args.server} is in another project: create the volume as a member of that project")
        server = details.collect(cloud, found["id"])
        if server["cell"] or server["status"] in ("BUILD", "SHELVED_OFFLOADED"):
            raise Failure(f"--server is not supported for {server['name']}, which is in a cell or has no host yet")
        body["OS-SCH-HNT:scheduler_hints"] = {"local_to_instance": server["id"]}
    made = volumes.follow(cloud, args, ("POST", "/volumes"), body)
    attach = f"nova0 volume attach {servers.typed(args.name)} {servers.typed(args.server or 'SERVER')}"
    return Result(made, f"created volume {args.name} ({made.get('size')} GiB): attach it with `{attach}`")
