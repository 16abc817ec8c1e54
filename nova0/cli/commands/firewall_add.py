"""Allow inbound traffic to one server, or to all servers in a security group.

Example:
    $ nova0 firewall add web 443
    web accepts 443/tcp from 0.0.0.0/0
    $ nova0 firewall add --group default 60000-61000/udp --from 192.168.1.0/24
"""

import argparse

from nova0.cli import nouns, number
from nova0.cli.output import Result

JSON = True


def _traffic(text: str) -> dict[str, object]:
    if text.lower() in ("tcp", "udp", "icmp"):
        return {"protocol": text.lower(), "port_range_min": None, "port_range_max": None}
    ports, slash, protocol = text.lower().partition("/")
    first, dash, last = ports.partition("-")
    low, high = number.port(first), number.port(last if dash else first)
    if low > high or (slash and protocol not in ("tcp", "udp")):
        raise argparse.ArgumentTypeError(f"{text[:80]!r}: use a form such as 443, 53/udp, 8000-8080 or icmp")
    return {"protocol": protocol or "tcp", "port_range_min": low, "port_range_max": high}


def _source(text: str) -> str:
    from ipaddress import ip_network

    try:
        return str(ip_network(text, strict=False))
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text[:80]!r} is not an address or a subnet such as 192.168.1.0/24"
        ) from None


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SERVER", help="server name or ID")
    parser.add_argument(
        "traffic",
        type=_traffic,
        metavar="PORT[-PORT][/PROTOCOL]",
        help="ports with tcp (default) or udp, or only tcp, udp or icmp",
    )
    parser.add_argument(
        "--from",
        dest="source",
        type=_source,
        default="0.0.0.0/0",
        metavar="CIDR",
        help="IPv4 or IPv6 address or subnet of the clients (default: 0.0.0.0/0)",
    )
    parser.add_argument("--group", action="store_true", help="the first argument names a security group")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import firewall
    from nova0.cli.cloud.cloud import Cloud

    cloud, rule = Cloud.of(args), args.traffic | {"remote_ip_prefix": args.source}
    if args.group:
        rule["security_group_id"] = nouns.chosen(firewall.groups(cloud), args.name, "security group")["id"]
        rule |= {"direction": "ingress", "ethertype": "IPv6" if ":" in args.source else "IPv4"}
        answer = cloud.post("network", "/security-group-rules", {"security_group_rule": rule})
    else:
        path = f"/servers/{firewall.find_server(cloud, args.name)['id']}/firewall-rules"
        id = cloud.post("nova0", path, {"rule": rule})["rule"]["id"]
        answer = cloud.get("network", f"/security-group-rules/{id}")
    return Result(answer["security_group_rule"], f"{args.name} accepts {firewall.traffic(rule)} from {args.source}")
