"""Say hop by hop why a packet from a server would pass or be dropped, and what would let it through.

Nothing is sent: it is worked out from what the hosts are given to build. Hosts, and what other projects have, are shown
only to an administrator (OS_CLOUD=nova0-admin). It ends with 1 where the packet or its answer is dropped.

Example:
    $ nova0 net trace web db --port 5432
    tcp port 5432 from 10.0.0.5 to 10.0.0.6
    WAY    STAGE  WHAT HAPPENS
    there  port   sent by port 3f2a... (10.0.0.5) on network private
    ...
    there  rules  no rule of port 9c1e... lets it in from 10.0.0.5
    dropped: openstack security group rule create --ingress --protocol tcp --dst-port 5432 ...
"""

import argparse

from nova0.cli import number

JSON = True
_VERDICTS = {
    "passes": "passes: it arrives and its answer comes back, if a program there answers",
    "leaves": "leaves the cloud, and an answer would come back",
    "unknown": "not known",
}


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", metavar="SERVER", help="name or id of the one that sends")
    parser.add_argument("destination", metavar="SERVER|ADDRESS", help="a server, or an address of IPv4 or IPv6")
    parser.add_argument("--protocol", help="tcp, udp, icmp, or as in a rule; default: tcp with --port, else a ping")
    parser.add_argument("--port", type=number.port, metavar="PORT", help="that it is sent to")
    parser.add_argument("--ipv6", action="store_true", help="to that server's IPv6 address")


def run(args: argparse.Namespace) -> int:
    from ipaddress import ip_address

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import say, show_json, show_table
    from nova0.cli.servers import servers

    cloud = Cloud.of(args)
    wanted = {"protocol": args.protocol, "port": args.port, "ip_version": 6 if args.ipv6 else None}
    wanted["server_id"] = servers.find(cloud, args.server)["id"]
    try:
        wanted["address"] = str(ip_address(args.destination))
    except ValueError:
        wanted["to_server_id"] = servers.find(cloud, args.destination)["id"]
    trace = cloud.post("nova0", "/net-trace", {"trace": {key: one for key, one in wanted.items() if one}})["trace"]
    if args.json:
        show_json(trace)
    else:
        port = f" port {trace['port']}" if trace["port"] else ""
        say(f"{trace['protocol']}{port} from {trace['source']} to {trace['destination']}")
        hosts = any(hop["host"] for hop in trace["hops"])
        rows = [
            ["back" if hop["of_answer"] else "there", *([hop["host"]] if hosts else []), hop["stage"], hop["text"]]
            for hop in trace["hops"]
        ]
        show_table(["WAY", *(["HOST"] if hosts else []), "STAGE", "WHAT HAPPENS"], rows)
        say(": ".join(filter(None, [_VERDICTS.get(trace["verdict"], trace["verdict"]), trace["remedy"]])))
    return int(trace["verdict"] == "dropped")
