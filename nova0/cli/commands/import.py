"""Make a server of a disk (qcow2, raw), or of a libvirt domain that is shut down.

The disk is copied into an image of the server's name; what you have stays as it is. The guest must boot by BIOS from a
virtio disk, and take its address by DHCP.

Example:
    $ nova0 import /var/lib/libvirt/images/wiki.qcow2 wiki
    Copy /var/lib/libvirt/images/wiki.qcow2 (20 GiB) into the cloud, and boot it as wiki (m1.small)? [y/N] y
    wiki runs at 10.0.0.7: `nova0 log wiki`
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", metavar="FILE|DOMAIN", help="a disk, or the name of a domain")
    parser.add_argument("name", metavar="NAME", help="of the server")
    parser.add_argument("--flavor", metavar="FLAVOR", help="default: the smallest that holds it")
    parser.add_argument("--network", metavar="NETWORK", help="default: private; none for no network")
    parser.add_argument(
        "--connect", metavar="URI", default="qemu:///system", help="of libvirt (default qemu:///system)"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask")


def run(args: argparse.Namespace) -> int:
    from nova0.cli import asking
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import importing
    from nova0.cli.output import Progress, show_json
    from nova0.cli.servers import adding_images, launching, servers

    found, cloud, typed = importing.find(args.source, args.connect), Cloud.of(args), servers.typed(args.name)
    if servers.called(cloud, args.name):
        raise Failure(f"a server {args.name!r} is there already: choose another name")
    adding_images.refuse_taken(cloud, args.name)
    launching.choose_networks(cloud, args.network)
    flavors = [
        one for one in cloud.get("compute", "/flavors/detail")["flavors"] if args.flavor or one["vcpus"] >= found.vcpus
    ]
    needs = {"name": args.name, "min_ram": found.memory_mb, "min_disk": found.size_gb}
    flavor = launching.choose_flavor(flavors, needs, args.flavor)
    if 0 < flavor["disk"] < found.size_gb:
        raise Failure(f"the disk has {found.size_gb} GiB, flavor {flavor['name']} {flavor['disk']}: name a larger one")
    files = " with ".join([f"{found.disk} ({found.size_gb} GiB)", *found.bases])
    asking.confirm(f"Copy {files} into the cloud, and boot it as {args.name} ({flavor['name']})?", args.yes)
    progress = Progress(quiet=args.json)
    try:
        progress.stage("copying")
        with adding_images.ending_by_signals(), importing.copied(found) as copy:
            source = adding_images.Source(place=str(copy), name=args.name, properties=found.properties)
            image = adding_images.add(cloud, source, public=False, progress=progress)
        vars(args).update(image=image["id"], flavor=flavor["id"], key=None, user_data=None, host=None, expires=None)
        try:
            server = launching.built(cloud, launching.create(cloud, args)[0], progress, timeout_s=3600)
        except Failure as failure:
            raise Failure(f"{failure.message}; the image stays: `nova0 launch {typed}`", code=failure.code) from None
        except KeyboardInterrupt:
            raise launching.interrupted(cloud, args.name) from None
    finally:
        progress.end()
    addresses = servers.addresses(server)
    if args.json:
        show_json({"id": server["id"], "name": args.name, "image_id": image["id"], "addresses": addresses})
    else:
        print(f"{args.name} runs{''.join(f' at {one}' for one in addresses)}: `nova0 log {typed}`")
    return 0
