"""Make a server and show how it comes up: scheduling, image, network, booting, address, ready.

Ready means that the guest said so on its console (the tiny image's ready line, others' login prompt). Without IMAGE the
only one is taken, without NAME a name is invented. The smallest flavor with enough memory and disk for the image, the
network `private` and the key `nova0` are taken unless you name others. A server of an ISO gets 2 GiB of memory and
10 GiB of disk where a flavor has that, and is not waited for: its installer is on its screen (`nova0 vnc`). Any other
image of 32 MiB or more gets at least 512 MiB of memory and a disk to grow into, where a flavor has that.

Example:
    $ nova0 launch tiny first
    scheduling 0.1s  image 0.2s  network 0.1s  booting 2.9s  ready 1.2s
    first is ready at 10.80.0.7 after 4.5 s: nova0 ssh first
    $ nova0 launch
    merry-otter is ready at 10.80.0.8 after 4.1 s: nova0 ssh merry-otter
"""

import argparse
import sys

from nova0.cli import number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("image", nargs="?", metavar="IMAGE", help="name or id of an image (default: the only one)")
    parser.add_argument("name", nargs="?", metavar="NAME", help="name of the new server (default: an invented one)")
    parser.add_argument("--flavor", metavar="FLAVOR", help="default: the smallest that fits the image")
    parser.add_argument("--network", metavar="NETWORK", help="default: private; none for no network")
    parser.add_argument("--key", metavar="KEY", help="default: nova0; none for no key")
    parser.add_argument("--user-data", metavar="FILE", help="handed to the guest")
    parser.add_argument("--host", metavar="HOST", help="only on this host (administrator)")
    parser.add_argument("--expires", type=number.expiry, metavar="WHEN", help="stop and delete it then: 2h, 2027-03-31")
    waiting = parser.add_mutually_exclusive_group()
    waiting.add_argument("--wait-ready", action="store_true", help="until the guest says it is ready (default)")
    waiting.add_argument("--no-wait", action="store_true", help="return when the API has taken the request")
    parser.add_argument(
        "--timeout", type=number.real(0), default=300, metavar="S", help="give up after this long (default 300)"
    )


def run(args: argparse.Namespace) -> int:
    from nova0.cli import terminal
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.machine import settings
    from nova0.cli.output import Progress, show_json
    from nova0.cli.servers import host_view, launching, servers

    cloud = Cloud.of(args)
    progress = Progress(quiet=args.json)
    server_id, image = launching.create(cloud, args, allow_duplicate=True)
    # The warning comes before the wait, because a guest without DHCP may never become ready.
    for line in host_view.firewall_warnings(cloud, settings.folder(args)):
        print(f"warning: {terminal.cell(line)}", file=sys.stderr, flush=True)
    if args.no_wait:
        server = cloud.get("compute", f"/servers/{server_id}")["server"]
    else:
        try:
            server = launching.follow(cloud, server_id, image, progress, args.timeout)
        except KeyboardInterrupt:
            progress.end()
            raise launching.interrupted(cloud, args.name) from None
        finally:
            progress.end()
        if args.user_data and (failure := launching.user_data_failure(cloud, server_id)):
            print(f"warning: {failure}: see `nova0 log {servers.typed(args.name)}`", file=sys.stderr)
    addresses = servers.addresses(server)
    if args.json:
        stages = {stage: round(seconds, 2) for stage, seconds in progress.stages}
        shown = {"id": server_id, "name": args.name, "status": server["status"], "addresses": addresses}
        show_json({**shown, "stages": stages})
    elif args.no_wait:
        print(f"{args.name} is being made: `nova0 ps`")
    elif image.get("disk_format") == "iso":
        print(f"{args.name} boots from its CD: `nova0 vnc {servers.typed(args.name)}` shows its screen")
    else:
        where = f" at {' '.join(addresses)}" if addresses else ""
        then = f": nova0 ssh {servers.typed(args.name)}" if addresses else ""
        if servers.is_pretended(cloud, server_id):
            then = ": pretended, nothing runs in it"
        print(f"{args.name} is ready{where} after {progress.elapsed():.1f} s{then}")
    return 0
