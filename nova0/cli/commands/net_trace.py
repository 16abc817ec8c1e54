"""Explain hop by hop whether a server's packet would be delivered, and how to allow it.

No packet is sent: the result is computed from the network configuration that hosts receive. Only administrators
(OS_CLOUD=nova0-admin) see hosts and other projects' resources. The exit code is 1 if the packet or its reply would be
dropped.

Example:
    $ nova0 net trace web db --port 5432
    tcp port 5432 from 10.0.0.5 to 10.0.0.6
    PACKET   STAGE  RESULT
    request  port   sent by port 3f2a... (10.0.0.5) on network private
    ...
    request  rules  no rule of port 9c1e... allows ingress from 10.0.0.5
    dropped: openstack --os-cloud nova0 security group rule create --ingress --protocol tcp --dst-port 5432 ...
"""

import argparse

from nova0.cli import number
from nova0.cli.output import Result, say, show_table

JSON = True
_VERDICTS = {
    "passes": "passes: the packet and its reply would be delivered",
    "leaves": "leaves the cloud, and a reply would be delivered",
    "unknown": "unknown",
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="name or ID of the source server")
    parser.add_argument("destination", metavar="SERVER|ADDRESS", help="destination server, or IPv4 or IPv6 address")
    parser.add_argument(
        "--protocol",
        help="tcp, udp, icmp or any protocol valid in a security group rule (default: tcp with --port, otherwise ping)",
    )
    parser.add_argument("--port", type=number.port, metavar="PORT", help="destination port")
    parser.add_argument("--ipv6", action="store_true", help="use the destination server's IPv6 address")


def run(args: argparse.Namespace) -> Result:
    from ipaddress import ip_address

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    wanted = {"protocol": args.protocol, "port": args.port, "ip_version": 6 if args.ipv6 else None}
    wanted["server_id"] = servers.find(cloud, args.server)["id"]
    try:
        wanted["address"] = str(ip_address(args.destination))
    except ValueError:
        wanted["to_server_id"] = servers.find(cloud, args.destination)["id"]
    trace = cloud.post("nova0", "/net-trace", {"trace": {key: one for key, one in wanted.items() if one}})["trace"]

    def print_text() -> None:
        port = f" port {trace['port']}" if trace["port"] else ""
        say(f"{trace['protocol']}{port} from {trace['source']} to {trace['destination']}")
        hosts = any(hop["host"] for hop in trace["hops"])
        rows = [
            ["reply" if hop["of_answer"] else "request", *([hop["host"]] if hosts else []), hop["stage"], hop["text"]]
            for hop in trace["hops"]
        ]
        show_table(["PACKET", *(["HOST"] if hosts else []), "STAGE", "RESULT"], rows)
        remedy = cloud.qualify_hints(trace["remedy"] or "")
        say(": ".join(filter(None, [_VERDICTS.get(trace["verdict"], trace["verdict"]), remedy])))

    return Result(trace, print_text, code=int(trace["verdict"] == "dropped"))
