"""Add an image from a distribution's short name, a URL, a file or another OpenStack cloud.

A short name (see `--list`) refers to a distribution's latest cloud image. The image is downloaded from the
distribution's site, or from the image_mirror option, and verified against the checksums published there.
Compressed files and archives, including OVA files, are unpacked, and VMDK, VHDX, VHD and VDI disks are converted. A
root file system, such as a container image of Incus or Proxmox VE, becomes an image for containers. The image is
created only if its checksum matches and hosts can use it.
If the download_hosts option allows the site, the controller downloads an uncompressed image itself, and continues when
this command is interrupted. Otherwise, an interrupted run leaves nothing behind.

docker://NAME[:TAG] pulls the current version of an OCI image, which later launches and rebuilds use. Each image in an
archive of `docker save`, `podman save` or skopeo becomes an OCI image that is named after its tag. If the archive has
several images, --name with one of the tags adds only that image.

--from-cloud copies the image of that name or ID with its properties, kernel and ramdisk, and verifies its checksum. If
something cannot be copied, the command names it, and the exit code is 1.

Example:
    $ nova0 image add debian/12
    fetching 31.0s  inspecting 0.1s  uploading 2.2s
    added the image debian/12: nova0 launch debian/12 NAME, then nova0 ssh NAME (as debian)
"""

import argparse
from typing import Any

from nova0.cli.output import Progress, Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "source", nargs="?", metavar="NAME|URL|FILE", help="short name (such as debian or debian/12), URL or file"
    )
    parser.add_argument("--list", action="store_true", help="show the short names")
    parser.add_argument("--from-cloud", metavar="CLOUD", help="copy an image from this cloud of your clouds.yaml")
    parser.add_argument("--from-region", metavar="REGION", help="region of that cloud (default: as in clouds.yaml)")
    parser.add_argument("--name", metavar="NAME", help="image name (default: the short name, tag or file name)")
    parser.add_argument("--sha256", metavar="SUM", help="reject the file unless it has this SHA-256 checksum")
    parser.add_argument("--user", metavar="USER", help="SSH login user of the image (default: root)")
    parser.add_argument("--registry-user", metavar="USER", help="log in to the OCI registry, and ask for the password")
    parser.add_argument("--uml", action="store_true", help="the file is a raw file system for User-Mode Linux")
    parser.add_argument("--public", action="store_true", help="make the image visible to all projects (admin only)")
    parser.add_argument("--mirror", metavar="URL", help="download from this mirror instead of the distribution's site")
    parser.add_argument(
        "--arch",
        choices=["x86_64", "amd64", "aarch64", "arm64"],
        help="architecture of the image (default for a short name: that of the cloud's hosts)",
    )


def run(args: argparse.Namespace) -> Result | int:
    from dataclasses import replace

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.cli.servers import adding_images, platforms, short_names
    from nova0.objects.architecture import X86_64, canonical

    if args.list:
        return _list()
    if not args.source:
        raise Failure("specify a distribution (`nova0 image add --list`), a URL or a file", code=2)
    if args.from_cloud:
        return _from_cloud(args)
    if args.from_region:
        raise Failure("--from-region requires --from-cloud", code=2)
    if args.source.startswith("docker://"):
        return _pull(args)
    if args.registry_user:
        raise Failure("--registry-user applies only to docker:// images", code=2)
    conf = settings.load(args, {"image_mirror": args.mirror})
    cloud = Cloud.named()
    progress = Progress(quiet=args.json)
    try:
        arch = canonical(args.arch or X86_64)
        if not args.arch and short_names.is_distribution(args.source):
            arch = platforms.main_architecture(cloud)
        source = adding_images.source_of(args.source, args.sha256, conf.image_mirror, arch)
        properties = source.properties | _properties(args)
        source = replace(source, name=args.name or source.name, is_named=bool(args.name), properties=properties)
        images = []
        for image in adding_images.add_each(cloud, source, public=args.public, progress=progress):
            progress.end()
            images.append(image)
            if not args.json:
                _print_added(image)
    finally:
        progress.end()
    return Result(images[0] | ({"also_added": images[1:]} if images[1:] else {}))


def _properties(args: argparse.Namespace) -> dict[str, str]:
    from nova0.objects.architecture import canonical

    given = {
        "architecture": args.arch and canonical(args.arch),
        "os_admin_user": args.user,
        "hw_vm_mode": args.uml and "uml",
    }
    return {name: value for name, value in given.items() if value}


def _from_cloud(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.imports import images, journal
    from nova0.cli.imports.job import Job
    from nova0.cli.imports.source_cloud import SourceCloud
    from nova0.cli.servers import adding_images

    if args.mirror or args.registry_user:
        raise Failure("--from-cloud cannot be combined with --mirror or --registry-user", code=2)
    adding_images.check_sha256(args.sha256)
    cloud, source = Cloud.of(args), SourceCloud(args.from_cloud, args.from_region)
    original = images.find(source, args.source)
    name, sha256 = args.name or original.name, (args.sha256 or "").lower()
    attributes = {"name": name, "visibility": "public" if args.public else "shared", **_properties(args)}
    if args.arch:
        original.properties.pop("hw_architecture", None)  # It would take precedence.
    with journal.opened(cloud.project_id, "image", name) as opened:
        job = Job(cloud, opened, "image", name, Progress(quiet=args.json))
        job.refuse_taken_image()
        with job.running(repr((original.id, original.digest, attributes, sha256))):
            image = images.copy(job, source, original, "image", attributes, sha256=sha256)
            omitted = sorted(job.record.omitted)
    Result(image, lambda: _print_added(image)).show(args.json)
    if omitted:
        raise Failure(f"{name} was added without {'; '.join(omitted)}")
    return 0


def _print_added(image: dict[str, Any]) -> None:
    from nova0.cli.servers import servers
    from nova0.objects import oci

    user = image.get("os_admin_user") or "root"
    launch = f"nova0 launch {servers.typed(image['name'])} NAME"
    then = "nova0 vnc NAME" if image["disk_format"] == "iso" else f"nova0 ssh NAME (as {user})"
    print(f"added the image {image['name']}: {launch}" + ("" if oci.is_oci(image) else f", then {then}"))


def _pull(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import adding_images, applications

    if given := [name for name in ("name", "sha256", "user", "uml", "public", "mirror", "arch") if vars(args)[name]]:
        raise Failure(f"--{given[0]} does not apply to docker:// images", code=2)
    progress = Progress(quiet=args.json)
    try:
        image = applications.pull(Cloud.of(args), args.source, args.registry_user, progress)
        adding_images.warn(image, progress)
    finally:
        progress.end()
    return Result(image, lambda: print(f"added the image {image['name']}: nova0 launch {args.source} NAME"))


def _list() -> Result:
    from nova0.controller.image.distributions import DISTRIBUTIONS

    rows = [
        {
            "name": f"{name}/{version}",
            "also": ", ".join(([name] if version == entry.versions[0] else []) + _also(name, entry.codes.get(version))),
            "size_mb": entry.size_mb,
            "user": entry.user,
            "site": entry.site,
        }
        for name, entry in DISTRIBUTIONS.items()
        for version in entry.versions
    ]
    table = Rows(
        ["NAME", "ALIASES", "SIZE", "USER", "SOURCE"],
        [
            [row["name"], row["also"], f"{row['size_mb']} MB", row["user"], str(row["site"]).removeprefix("https://")]
            for row in rows
        ],
    )
    return Result(rows, table)


def _also(name: str, code: str | None) -> list[str]:
    return [f"{name}/{code}"] if code else []
