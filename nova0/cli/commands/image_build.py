"""Build a guest image from Debian packages, and upload it if a cloud is running on this machine.

`tiny` (kernel, busybox, dropbear) boots in seconds. Its packages are downloaded and unpacked, not installed, so the
build does not need root. `debian` is a full Debian system with cloud-init, sshd and key-based login as the user debian.
Its disk grows to the flavor's size. Building it takes a few minutes and requires root and the mmdebstrap package.

--container builds a root file system for the lxc driver, named tiny-container or debian-container. --uml builds
tiny-uml for the uml driver, and --xen adds tiny as tiny-xen for the xen driver.

Both images need Debian's package archive. On other systems, or without a network, build `tiny` on a Debian machine with
`--output`, copy the directory, and add it with `--from`.

Example:
    $ nova0 image build tiny
    tiny image ready: 17.4 MB in /var/lib/nova0/build/tiny
    $ sudo nova0 image build debian
    debian image ready: 190 MB in /var/lib/nova0/build/debian
    added the image `debian`: nova0 launch debian NAME, then nova0 ssh NAME
"""

import argparse
from pathlib import Path
from typing import TYPE_CHECKING

from nova0.cli.output import Progress, Result, reserved_for_json

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", choices=["tiny", "debian"], help="image to build")
    parser.add_argument(
        "--output", metavar="FOLDER", help="write the files to this directory instead of uploading them"
    )
    parser.add_argument("--arch", choices=["amd64", "arm64"], help="architecture of tiny (default: this machine's)")
    parser.add_argument("--from", dest="source", metavar="FOLDER", help="use a prebuilt tiny image from this directory")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--container", action="store_true", help="build the image for containers")
    kind.add_argument("--uml", action="store_true", help="build the image for User-Mode Linux (tiny only)")
    kind.add_argument("--xen", action="store_true", help="add the image to the cloud for Xen hosts (tiny only)")


def _refuse_over_others(folder: Path) -> None:
    """An image of ours is replaced, nothing else. Raises Failure."""
    import json

    there = [name for name in ("tiny.qcow2", "tiny.vmlinuz", "tiny.initrd", "tiny.json") if (folder / name).exists()]
    try:
        ours = bool(there) and {"kernel", "ramdisk", "disk"} <= json.loads((folder / "tiny.json").read_text()).keys()
    except (OSError, ValueError, AttributeError):
        ours = False
    if there and not ours:
        from nova0.cli.failure import Failure

        raise Failure(
            f"{folder / there[0]} already exists and was not created by this command: choose another directory"
        )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import clouds
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.machine import processes, role, settings
    from nova0.host.image.tiny.packages import CannotBuild

    if args.name == "debian" and (args.source or args.arch == "arm64"):
        raise Failure("--from and --arch arm64 apply only to tiny: use `nova0 image add debian` or a file", code=2)
    if args.source and (args.output or args.arch):
        raise Failure("--from cannot be combined with --output or --arch", code=2)
    if (args.container or args.uml) and (args.source or args.arch):
        raise Failure("--container and --uml cannot be combined with --from or --arch", code=2)
    if args.uml and args.name != "tiny":
        raise Failure("--uml applies only to tiny", code=2)
    if args.xen and (args.name != "tiny" or args.output or args.arch == "arm64"):
        raise Failure("--xen applies only to tiny for amd64, and cannot be combined with --output", code=2)
    state_path = settings.state_path(args)
    folder = Path(args.output) if args.output else state_path / "build" / args.name
    admin = None
    if not args.output:
        role.make_state(state_path)
        facts = processes.facts(state_path, "controller")
        if facts is not None:
            admin = Cloud(clouds.own(state_path, facts["api_url"], "nova0-admin"), "nova0-admin")
            admin.sign_in()
    if args.xen and admin is None:
        raise Failure("--xen adds the image to a running cloud: run this command on the controller")
    build = _root_filesystem if args.container or args.uml else _tiny if args.name == "tiny" else _debian
    try:
        with reserved_for_json(args):
            name = build(args, folder, admin)
    except CannotBuild as error:
        raise Failure(str(error)) from error
    return Result({"image": name, "directory": None if name else folder})


def _say(line: str) -> None:
    import sys

    print(line, file=sys.stderr, flush=True)


def _tiny(args: argparse.Namespace, folder: Path, admin: "Cloud | None") -> str | None:
    from nova0.cli.cloud import seed
    from nova0.host.image.tiny import transfer
    from nova0.host.image.tiny.build import build

    if args.output:
        _refuse_over_others(folder)
    if args.source:
        transfer.copy(Path(args.source), folder)
        print(f"{folder}: copied from {args.source}")
    else:
        built = build(folder, _say, args.arch)
        print(f"{built.disk.parent}: {built.total_bytes / 1e6:.1f} MB")
    if admin is not None:
        name = "tiny-xen" if args.xen else seed.IMAGE
        seed.image(admin, folder, False, _say, as_is=True, name=name, xen=args.xen)
        print(f"the image `{name}` is available")
        return name
    return None


def _root_filesystem(args: argparse.Namespace, folder: Path, admin: "Cloud | None") -> str | None:
    import shlex

    from nova0.cli.failure import Failure
    from nova0.cli.servers import built_images
    from nova0.objects.capabilities import CONTAINER, UML

    mode = CONTAINER if args.container else UML
    name = built_images.name_of(args.name, mode)
    if admin is None:
        if args.output and (existing := folder / f"{args.name}.{'tar' if args.container else 'ext4'}").exists():
            raise Failure(f"{existing} already exists: choose another directory")
        made, properties, _ = built_images.build(args.name, mode, folder, _say)
        user = f" --user {properties['os_admin_user']}" if "os_admin_user" in properties else ""
        command = f"nova0 image add {shlex.quote(str(made))} --name {name}{user}{' --uml' * args.uml}"
        print(f"{made}: upload it with `{command}`")
        return None
    progress = Progress()
    try:
        built_images.add(admin, args.name, mode, progress, public=True)
    finally:
        progress.end()
    print(f"added the image `{name}`: nova0 launch {name} NAME, then nova0 ssh NAME")
    return name


def _debian(args: argparse.Namespace, folder: Path, admin: "Cloud | None") -> str | None:
    """The file goes once the cloud has it."""
    import shlex

    from nova0.cli.failure import Failure
    from nova0.cli.servers import adding_images
    from nova0.controller.image.distributions import MIN_RAM_MB
    from nova0.host.image import debian

    if args.output and (folder / "debian.qcow2").exists():
        raise Failure(f"{folder / 'debian.qcow2'} already exists: choose another directory")
    if admin is not None:
        adding_images.refuse_taken(admin, "debian")
    with adding_images.ending_by_signals():
        made = debian.build(folder, _say)
        if admin is None:
            print(f"{made}: upload it with `nova0 image add {shlex.quote(str(made))} --user {debian.USER}`")
            return None
        source = adding_images.Source(
            place=str(made), name="debian", properties=dict(debian.MACHINE_PROPERTIES), min_ram_mb=MIN_RAM_MB
        )
        progress = Progress()
        try:
            adding_images.add(admin, source, public=True, progress=progress)
        finally:
            progress.end()
        made.unlink()
    print("added the image `debian`: nova0 launch debian NAME, then nova0 ssh NAME")
    return "debian"
