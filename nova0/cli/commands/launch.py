"""Create a server and show its progress until it is ready.

The stages are scheduling, image, network, booting, address and ready. A server is ready when its console shows a login
prompt, or the tiny image's ready line. IMAGE is optional if only one image exists. Without NAME, a name is generated.

If IMAGE names a distribution that the cloud lacks (see `nova0 image add --list`), the command downloads it first. It
also creates an SSH key on this machine and uploads it, if necessary.

--container starts a system container from the image IMAGE-container. If tiny-container or debian-container is missing,
the command builds it first, as `nova0 image build --container` does. A host must have the lxc driver.

An IMAGE such as docker://nginx runs that OCI image in a container, and is pulled on first use. With --registry-user,
the command asks for the password, or reads it from standard input. `nova0 set` changes the container's settings
later, and `nova0 update` updates its image. `nova0 run` accepts the options of `docker run` instead.

--cpus, --memory and --disk select a flavor of that size, or create a private one. The defaults are the network
`private` and the smallest flavor with enough memory and disk for the image. If a suitable flavor exists, an ISO gets
2 GiB of memory and 10 GiB of disk, and any other image of 32 MiB or more gets at least 512 MiB of memory and spare disk
space. An OCI image that does not fit into that flavor's disk gets 2 GiB of memory and twice its size as disk.
The command does not wait for an ISO to boot: use `nova0 vnc` to see its installer.

With --wait, the command also waits until cloud-init or the tiny image has run the user data, and exits with code 1 if
that fails. --lan gives the server an address on the LAN (see `nova0 network lan`) and allows all traffic from there.

--instant clones the server from a booted template. The project's first such server of an image and a flavor on a host
creates the template. A server that cannot be cloned boots normally, and the command prints the reason.
--spare adds a paused clone to the project's warm pool instead of starting a server. A later --instant launch with the
same image, flavor and network takes that clone, and the pool gets a new one.

--replicated keeps the server's disks in the storage of the Ceph add-on. The server then starts on another host if its
own fails, but its small writes are slower.

If a server already has NAME, the command warns and creates a second one. With --if-missing, it reports the existing
server instead, without comparing or changing it.

Choosing a host requires the admin role. If OS_CLOUD is not set, --host uses the `nova0-admin` credentials to create the
server in your project, with a copy of your public key.

Example:
    $ nova0 launch tiny first
    scheduling 0.1s  image 0.2s  network 0.1s  booting 2.9s  ready 1.2s
    first is ready at 10.80.0.7 after 4.5 s: nova0 ssh first
    $ nova0 launch debian web --cpus 2 --memory 4G --disk 40G --lan
    $ nova0 launch docker://nginx site --share pages:/usr/share/nginx/html:ro --restart always
    $ nova0 launch
    merry-otter is ready at 10.80.0.8 after 4.1 s: nova0 ssh merry-otter
"""

import argparse
import sys
import time
from typing import TYPE_CHECKING

from nova0.cli import number
from nova0.cli.output import Progress, Result
from nova0.cli.servers import application_options, sizes

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

JSON = True
RESTART_POLICIES = ("no", "on-failure", "always", "unless-stopped")


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "image", nargs="?", metavar="IMAGE", help="image name or ID (optional if only one image exists)"
    )
    parser.add_argument("name", nargs="?", metavar="NAME", help="name of the new server (default: generated)")
    parser.add_argument("--if-missing", action="store_true", help="do nothing if a server named NAME exists")
    parser.add_argument("--profile", metavar="PROFILE", help="take the options that are not given from this profile")
    configure_server(parser)
    configure_env_file(parser)
    parser.add_argument(
        "--volume",
        dest="attached_volumes",
        action="append",
        metavar="VOLUME[:PATH]",
        help="attach a volume, in a container on PATH; PATH:nocopy keeps the image's files out of it; repeatable",
    )
    configure_labels(parser)
    application_options.configure(parser, "user of the program; for other images, this abbreviates --user-data")
    parser.add_argument("--spare", action="store_true", help="add a paused clone to the warm pool")
    waiting = parser.add_mutually_exclusive_group()
    waiting.add_argument(
        "--wait", action="store_true", help="also wait for cloud-init, and fail if the user data fails"
    )
    waiting.add_argument("--wait-ready", action="store_true", help="wait until the guest is ready (default)")
    waiting.add_argument(
        "--early-login", action="store_true", help="return when an instant Debian server accepts SSH, before cloud-init"
    )
    waiting.add_argument("--no-wait", action="store_true", help="return as soon as the API accepts the request")
    parser.add_argument(
        "--timeout", type=number.real(0), default=300, metavar="S", help="timeout in seconds (default: 300)"
    )


def configure_labels(parser: argparse.ArgumentParser) -> None:
    """Add the options that identify one server, which a profile does not store."""
    parser.add_argument("--hostname", metavar="NAME", help="host name of the guest (default: derived from NAME)")
    parser.add_argument("--description", metavar="TEXT", help="description that `nova0 show SERVER` prints")


def configure_env_file(parser: argparse.ArgumentParser) -> None:
    """Add --env-file. A profile stores the file's variables, because it must never make a client read a local file."""
    parser.add_argument(
        "--env-file",
        action="append",
        metavar="FILE",
        help="read the variables of an OCI container from a file, as Docker Compose does; repeatable",
    )


def configure_server(parser: argparse.ArgumentParser) -> None:
    """Add the options that a profile can store. They have no defaults, so that an explicit option can be detected."""
    parser.add_argument("--container", action="store_true", help="start a container instead of a virtual machine")
    parser.add_argument("--instant", action="store_true", help="clone the server from a booted template")
    parser.add_argument("--replicated", action="store_true", help="keep three copies, and survive the loss of a host")
    parser.add_argument("--flavor", metavar="FLAVOR", help="flavor (default: the smallest that fits the image)")
    sizes.configure(parser)
    parser.add_argument("--network", metavar="NETWORK", help="network, or none for no network (default: private)")
    parser.add_argument("--lan", action="store_true", help="make the server reachable from the LAN")
    parser.add_argument("--key", metavar="KEY", help="key pair, or none for no key (default: this machine's key)")
    parser.add_argument("--user-data", metavar="FILE", help="user data file to pass to the guest")
    parser.add_argument("--cell", metavar="CELL", help="create the server in this cell, on the project's network there")
    parser.add_argument("--host", metavar="HOST", help="create the server on this host (admin only)")
    parser.add_argument(
        "--expires",
        type=number.expiry,
        metavar="WHEN",
        help="expiry time, such as 2h or 2027-03-31; the server is then stopped and later deleted",
    )
    parser.add_argument(
        "--share",
        action="append",
        metavar="NAME[:PATH][:ro]",
        help="attach a host directory or device; repeatable",
    )
    parser.add_argument(
        "--nesting", action="store_true", help="let a container run Docker or Podman, if an administrator allows it"
    )
    parser.add_argument(
        "--start-order", type=number.whole(0), metavar="N", help="position after a host's reboot, lowest first"
    )
    parser.add_argument(
        "--start-delay", type=number.whole(0), metavar="S", help="seconds before the next server starts after a reboot"
    )
    parser.add_argument(
        "--env", action="append", metavar="NAME=VALUE", help="environment variable of an OCI container; repeatable"
    )
    parser.add_argument(
        "--command", dest="container_command", metavar="LINE", help="replace the command of an OCI image"
    )
    parser.add_argument(
        "--restart", choices=RESTART_POLICIES, help="restart an OCI container when it exits (default: no)"
    )
    parser.add_argument("--registry-user", metavar="USER", help="log in to the registry of an OCI image")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli import terminal
    from nova0.cli.cloud import networks
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.cli.servers import (
        application_settings,
        exits,
        host_dependencies,
        host_view,
        instant,
        launching,
        mount_warnings,
        profiles,
        provisioning,
        servers,
    )
    from nova0.deprecation import wants_release_0_1
    from nova0.objects import oci

    if args.if_missing and not args.name:
        raise Failure("--if-missing needs a NAME: use `nova0 launch IMAGE NAME --if-missing`", code=2)
    args.wait = args.wait and not wants_release_0_1()  # In that release, --wait abbreviated --wait-ready.
    application_settings.read_env_files(args)
    cloud = Cloud.of(args)
    if args.profile is not None:
        profiles.apply(cloud, args, configure_server)
    if args.if_missing and servers.called(cloud, args.name):
        return _report_existing(cloud, args)
    progress = Progress(quiet=args.json)
    try:
        server_id, image = launching.create(cloud, args, allow_duplicate=not wants_release_0_1(), progress=progress)
    except BaseException:
        progress.end()
        raise
    # The warning comes before the wait, because a guest without DHCP may never become ready.
    for line in host_view.firewall_warnings(cloud, settings.folder(args)):
        print(f"warning: {terminal.cell(line)}", file=sys.stderr, flush=True)
    is_clone = None
    if args.no_wait:
        progress.end()
        instant.warn_of_image(args.name, args.instant or args.spare, image)
        server = cloud.get("compute", f"/servers/{server_id}")["server"]
    else:
        try:
            deadline = time.monotonic() + args.timeout
            if args.spare:
                server = launching.built(cloud, server_id, progress, args.timeout, "SHUTOFF")
            else:
                server = launching.follow(cloud, server_id, image, progress, args.timeout, args.early_login)
            if args.wait and image.get("disk_format") != "iso" and not servers.is_pretended(cloud, server_id):
                progress.stage("configuring")
                left_s = deadline - time.monotonic()
                provisioning.wait(cloud, server_id, args.name, has_user_data=bool(args.user_data), timeout_s=left_s)
            if args.lan:  # A DHCP lease may have arrived since the last check.
                server = cloud.get("compute", f"/servers/{server_id}")["server"]
        except KeyboardInterrupt:
            progress.end()
            raise launching.interrupted(cloud, args.name, is_duplicate=args.is_duplicate) from None
        finally:
            progress.end()
        is_clone = instant.report(cloud, server, image)
        if args.user_data and not args.wait and (failure := provisioning.early_failure(cloud, server_id)):
            print(f"warning: {failure}: see `nova0 log {servers.typed(args.name)}`", file=sys.stderr)
    if server.get("os-extended-volumes:volumes_attached"):
        host_dependencies.warn(cloud, server["id"], is_moving=args.no_wait)
    if args.share:
        mount_warnings.warn(cloud, server_id, args.name)
    if oci.is_oci(image):
        application_settings.warn_of_unmounted_volumes(cloud, server_id, args.name)
    watch_s = 0 if args.json else exits.LAUNCH_WATCH_S
    exited = exits.of_server(cloud, server_id, watch_s=watch_s) if oci.is_oci(image) and not args.no_wait else {}
    addresses = servers.addresses(server)
    lan_address = networks.lan_address(server, networks.required_lan(cloud)) if args.lan else None

    def print_text() -> None:
        if args.no_wait:
            print(f"{args.name} is being created: see `nova0 ps`")
        elif exited.get("failure"):
            state = "is restarting after a failure" if exited["is_restarting"] else "has failed"
            print(
                f"{args.name} {state}: {terminal.cell(exited['failure'])}: see `nova0 log {servers.typed(args.name)}`"
            )
        elif (server["status"] == "SHUTOFF" and not args.spare) or exited.get("last_status") == 0:
            print(f"{args.name} has run and exited: see `nova0 log {servers.typed(args.name)}`")
        elif args.spare:
            print(f"{args.name} is in the warm pool: the next matching `nova0 launch --instant` takes it")
        elif image.get("disk_format") == "iso":
            print(f"{args.name} is booting from its CD: `nova0 vnc {servers.typed(args.name)}` shows its screen")
        else:
            where = f" at {' '.join(addresses)}" if addresses else ""
            where = f" at {lan_address} on the LAN" if lan_address else where
            then = f": nova0 ssh {servers.typed(args.name)}" if addresses else ""
            if oci.is_oci(image):
                then = f": nova0 log {servers.typed(args.name)}"
            if servers.is_pretended(cloud, server_id):
                then = ": simulated, no real guest is running"
            print(f"{args.name} is ready{where} after {progress.elapsed():.1f} s{then}")

    stages = {stage: round(seconds, 2) for stage, seconds in progress.stages}
    shown = {"id": server_id, "name": args.name, "status": server["status"], "addresses": addresses}
    shown |= {"lan_address": lan_address, "stages": stages, "instant": is_clone, "created": True} | exits.fields(exited)
    return Result(shown, print_text)


def _report_existing(cloud: "Cloud", args: argparse.Namespace) -> Result:
    """Report the server that --if-missing has found. A server whose creation has failed is an error."""
    from nova0.cli.cloud import networks
    from nova0.cli.failure import Failure
    from nova0.cli.servers import exits, servers

    server = servers.find(cloud, args.name)
    if server["status"] == "ERROR":
        raise Failure(f"{args.name} already exists, but is in ERROR: see `nova0 show {servers.typed(args.name)}`")
    # Only --json shows the address, so the text must not fail if the LAN is not set up.
    lan_address = networks.lan_address(server, networks.required_lan(cloud)) if args.lan and args.json else None
    shown = {"id": server["id"], "name": args.name, "status": server["status"], "addresses": servers.addresses(server)}
    shown |= {"lan_address": lan_address, "stages": {}, "instant": None, "created": False}
    shown |= exits.fields(exits.of_server(cloud, server["id"]))
    return Result(shown, f"{args.name} already exists and is {server['status']}: nothing was created")
