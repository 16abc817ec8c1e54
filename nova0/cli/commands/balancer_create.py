"""Create a load balancer that distributes connections among servers.

The load balancer gets an address on the first server's subnet. It checks the health of each server, and sends no
traffic to one that fails. The command opens the servers' firewalls to the load balancer. For TLS termination and
routing rules, see docs/how-to/load-balancers.md.

Example:
    $ nova0 balancer create web --port 80 web1 web2 --lan
    web at 192.168.1.202 forwards 80/tcp to 2 servers
    $ nova0 balancer create api --port 80:8080/http --check-path /healthz api1 api2
    $ nova0 balancer create dns --port 53 --port 53/udp dns1 dns2
"""

import argparse

from nova0.cli import number

JSON = True


def _port(text: str) -> dict[str, object]:
    ports, slash, protocol = text.partition("/")
    if slash and protocol.lower() not in ("tcp", "http", "udp"):
        raise argparse.ArgumentTypeError(f"{text[:80]!r}: the protocol must be tcp, http or udp")
    port, colon, member_port = ports.partition(":")
    return {
        "protocol": protocol.upper() or "TCP",
        "port": number.port(port),
        "member_port": number.port(member_port if colon else port),
    }


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="name of the new load balancer")
    parser.add_argument("servers", nargs="+", metavar="SERVER", help="server names or IDs")
    parser.add_argument(
        "--port",
        action="append",
        required=True,
        type=_port,
        metavar="PORT[:SERVERPORT][/PROTOCOL]",
        help="port to listen on, the servers' port if it differs, and tcp (default), http or udp; repeatable",
    )
    parser.add_argument(
        "--check-path",
        metavar="PATH",
        help="check TCP and HTTP ports by requesting this URL path (default: by connecting)",
    )
    parser.add_argument("--lan", action="store_true", help="also give it a LAN address (see `nova0 network lan`)")


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud import balancers
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    fields = {"name": args.name, "servers": balancers.server_ids(cloud, args.servers), "ports": args.port}
    if args.check_path is not None:
        fields["check_path"] = args.check_path
    return balancers.change(cloud, args, "POST", "/overviews", lan=args.lan, **fields)
