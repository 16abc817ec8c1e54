"""List the security group rules of the project, or those that apply to one server.

Traffic that no rule allows is blocked. For the firewall of a host, see `nova0 doctor --fix`.

Example:
    $ nova0 firewall list web
    ID        APPLIES TO     DIRECTION  TRAFFIC  REMOTE     DESCRIPTION
    5d0c19ab  group default  ingress    22/tcp   0.0.0.0/0  -
    c41e77f2  server web     ingress    443/tcp  0.0.0.0/0  -
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", nargs="?", metavar="SERVER", help="server name or ID (default: all rules)")


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import firewall
    from nova0.cli.cloud.cloud import Cloud
    from nova0.deprecation import warn_user

    cloud = Cloud.of(args)
    if args.server:
        ports = cloud.get("network", "/ports", device_id=firewall.find_server(cloud, args.server)["id"])["ports"]
        if not all(one["port_security_enabled"] for one in ports):
            warn_user(f"an interface of {args.server} has no port security, so it accepts all traffic")
        ids = {id for port in ports for id in port["security_groups"]}
        groups = [cloud.get("network", f"/security-groups/{id}")["security_group"] for id in ids]
    else:
        groups = firewall.groups(cloud)
    rules = firewall.rules(cloud, groups)
    rows = [
        [
            one["id"][: firewall.SHORT_ID],
            one["applies_to"],
            one["direction"],
            firewall.traffic(one),
            one["remote"],
            one["description"] or "-",
        ]
        for one in rules
    ]
    columns = ["ID", "APPLIES TO", "DIRECTION", "TRAFFIC", "REMOTE", "DESCRIPTION"]
    empty = "no rules: add one with `nova0 firewall add SERVER PORT`"
    return Result(rules, Rows(columns, rows, empty=empty, least=["DESCRIPTION"]))
