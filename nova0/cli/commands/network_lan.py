"""Set up the LAN, so that servers can get an address on it. Without arguments, show its settings.

Name a range of addresses that no other machine uses and that your router's DHCP server does not hand out. Each project
uses one of them for its outbound traffic. Run the command again to change the range.

With --dhcp, the LAN's DHCP server assigns the addresses instead. That needs hosts with a bridge, or with a wired NIC
that has a static address and that NetworkManager does not manage. See docs/how-to/lan.md. Changes require the admin
role.

Example:
    $ nova0 network lan 192.168.1.200-192.168.1.249
    servers get LAN addresses from 192.168.1.200-192.168.1.249 (50 free): use `nova0 launch --lan`
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result, say

JSON = True


def _address_range(text: str) -> dict[str, str]:
    from ipaddress import IPv4Address

    first, _, last = (part.strip() for part in text.partition("-"))
    if last.isdecimal():
        last = f"{first.rpartition('.')[0]}.{last}"
    try:
        return {"first": str(IPv4Address(first)), "last": str(IPv4Address(last))}
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text[:80]!r}: give a range such as 192.168.1.200-192.168.1.249") from None


def configure(parser: argparse.ArgumentParser) -> None:
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("range", nargs="?", type=_address_range, metavar="FIRST-LAST", help="unused addresses of the LAN")
    mode.add_argument("--dhcp", action="store_true", help="let the LAN's DHCP server assign the addresses")
    mode.add_argument("--rm", action="store_true", help="remove the LAN, if no server uses it")
    parser.add_argument(
        "--subnet", type=number.ipv4_subnet, metavar="SUBNET", help="the LAN's subnet (default: that of the hosts)"
    )
    parser.add_argument(
        "--members-choose",
        action=argparse.BooleanOptionalAction,
        help="let members choose any free address of the range for a floating IP (off until it is set)",
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving

    wanted = {"dhcp": True} if args.dhcp else args.range
    if args.subnet and not wanted:
        raise Failure("--subnet requires an address range or --dhcp", code=2)
    if args.members_choose is not None:
        if args.rm:
            raise Failure("--members-choose cannot be combined with --rm", code=2)
        wanted = (wanted or {}) | {"members_choose": args.members_choose}
    cloud = moving.administrator(args) if wanted or args.rm else Cloud.of(args)
    if wanted:
        cloud.post("nova0", "/lan", {"lan": wanted | ({"cidr": args.subnet} if args.subnet else {})})
    elif args.rm:
        cloud.delete("nova0", "/lan")
    lan = cloud.get("nova0", "/lan")["lan"]

    def print_text() -> None:
        if lan is None:
            say("the LAN was removed" if args.rm else "the LAN is not set up: see `nova0 network lan --help`")
        else:
            ranges = ", ".join(f"{one['first']}-{one['last']}" for one in lan["ranges"])
            source = (
                f"the DHCP server of {', '.join(lan['cidrs'])}" if lan["dhcp"] else f"{ranges} ({lan['free']} free)"
            )
            say(f"servers get LAN addresses from {source}: use `nova0 launch --lan`")
            if lan.get("members_choose"):
                say("members can choose the address of a floating IP")

    return Result(lan, print_text)
