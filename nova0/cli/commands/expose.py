"""Forward a host's TCP or UDP port to a server, give a server a LAN address, or list forwarded ports.

Anyone who can reach the host can reach the server's port. The command adds the firewall rule that this needs, and --rm
removes it. The address stays the same when the server migrates, and is released when the server is deleted. Without a
port argument, the command lists the forwarded ports.

Members can use the host ports in exposed_port_ranges. An administrator gets any other, such as 53, 80 or 443, with
--host. With --address 127.0.0.1, only programs on the host can connect.

With --lan, the server gets its own address instead (see `nova0 network lan`), and accepts all traffic from the LAN.

Example:
    $ nova0 expose web 80:8080
    192.168.1.20:8080 forwards to port 80 of web
    $ nova0 expose
    SERVER  PORT  ADDRESS
    web     80    192.168.1.20:8080
    $ nova0 expose web 80 --rm
    $ nova0 expose web 53:8053/udp
    192.168.1.20:8053 forwards to port 53/udp of web
    $ nova0 expose web --lan
    web is on the LAN at 192.168.1.201 as web.local
"""

import argparse
from typing import TYPE_CHECKING, Any

from nova0.cli import number
from nova0.cli.output import Result, say, show_table

if TYPE_CHECKING:
    from nova0.cli.cloud.cloud import Cloud

JSON = True


def _ports(text: str) -> tuple[int, int | None, str]:
    numbers, slash, protocol = text.lower().partition("/")
    if slash and protocol not in ("tcp", "udp"):
        raise argparse.ArgumentTypeError(f"{text!r} must end with /tcp or /udp, as in 53:8053/udp")
    port, colon, host_port = numbers.partition(":")
    return number.port(port), number.port(host_port) if colon else None, protocol or "tcp"


def _ip(text: str) -> str:
    from ipaddress import ip_address

    try:
        return str(ip_address(text))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not an IP address") from None


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", nargs="?", metavar="SERVER", help="server name or ID")
    parser.add_argument(
        "ports",
        nargs="?",
        type=_ports,
        metavar="PORT[:HOSTPORT][/udp]",
        help="server port, host port (default: a free one), and /tcp (the default) or /udp",
    )
    parser.add_argument("--host", metavar="HOST", help="host to listen on (admin only; default: the controller's host)")
    parser.add_argument(
        "--address",
        type=_ip,
        metavar="IP",
        help="address to listen on, such as 127.0.0.1 (default: the host's address)",
    )
    parser.add_argument("--lan", action="store_true", help="give the server a LAN address, or with --rm remove it")
    parser.add_argument(
        "--rm", action="store_true", help="stop forwarding this port, or all of the server's ports if none is given"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.operations import moving
    from nova0.cli.servers import host_dependencies, servers
    from nova0.deprecation import wants_release_0_1

    if args.rm and not args.server:
        raise Failure("--rm requires a server: `nova0 expose` lists them", code=2)
    if args.lan:
        if not args.server or args.ports or args.host or args.address:
            raise Failure("--lan takes only a server, as in `nova0 expose web --lan`", code=2)
        return _lan(Cloud.of(args), args)
    cloud = moving.administrator(args) if args.host else Cloud.of(args)
    server = (moving.find if args.host else servers.find)(cloud, args.server) if args.server else {}
    port, host_port, protocol = args.ports or (None, None, None)
    given = {"server_id": server.get("id"), "port": port, "host_port": host_port, "host": args.host}
    given |= {"protocol": protocol, "listen_address": args.address}
    wanted = {key: value for key, value in given.items() if value}
    if port and not args.rm:
        rule = {} if wants_release_0_1() else {"add_rule": True}
        if protocol == "tcp":  # A controller of an earlier release does not know the field.
            del wanted["protocol"]
        made = cloud.post("nova0", "/exposed-ports", {"exposed_port": wanted | rule})["exposed_port"]
        host_dependencies.warn(cloud, server["id"])
        lines = [f"{_address(made)} forwards to port {_port(made)} of {server['name']}"]
        if "rule_error" in made:
            lines.append(f"the firewall rule was not added: {cloud.qualify_hints(made['rule_error'])}")
        if made["blocked"]:
            lines.append(_note(cloud, made))
        return Result(made, *lines)
    listed = cloud.get("nova0", "/exposed-ports")["exposed_ports"]
    found = [one for one in listed if wanted.items() <= ({"protocol": "tcp"} | one).items()]
    if args.rm and not found:
        raise Failure(f"no such port of {server['name']} is exposed: see `nova0 expose`")
    for one in found if args.rm else ():
        cloud.delete("nova0", f"/exposed-ports/{one['id']}")
        if not args.json:
            say(f"{_address(one)} no longer forwards to {server['name']}")

    def print_text() -> None:
        if not args.rm:
            rows = [[one["server_name"], _port(one), _address(one), _note(cloud, one)] for one in found]
            empty = "no port is exposed: `nova0 expose SERVER PORT`"
            show_table(["SERVER", "PORT", "ADDRESS", "NOTE"], rows, empty=empty, below="NOTE")

    return Result(found, print_text)


def _lan(cloud: "Cloud", args: argparse.Namespace) -> Result:
    from nova0.cli.servers import details, servers

    server, address, lan_name = servers.find(cloud, args.server), None, None
    if args.rm:
        cloud.delete("nova0", f"/servers/{server['id']}/lan")
        outcome = "no longer has a LAN address"
    elif address := cloud.post("nova0", f"/servers/{server['id']}/lan", None)["address"]:
        lan_name = details.lan_name(cloud, server["id"], waits=True)
        outcome = f"is on the LAN at {address}" + (f" as {lan_name}" if lan_name else "")
    else:
        name = servers.typed_for(cloud, server)
        outcome = f"has an interface on the LAN. If `nova0 show {name}` shows no lease, run `nova0 restart {name}`"
    shown = {"id": server["id"], "name": server["name"], "lan_address": address, "lan_name": lan_name}
    return Result(shown, f"{server['name']} {outcome}")


def _port(exposed: dict[str, Any]) -> str:
    return f"{exposed['port']}/udp" if exposed.get("protocol") == "udp" else str(exposed["port"])


def _address(exposed: dict[str, Any]) -> str:
    address = exposed["address"]
    return f"[{address}]:{exposed['host_port']}" if ":" in address else f"{address}:{exposed['host_port']}"


def _note(cloud: "Cloud", exposed: dict[str, Any]) -> str:
    if not exposed["host_is_up"]:
        return "the listening host is down"
    return (
        f"traffic to the server is blocked; to allow it: {cloud.qualify_hints(exposed['blocked'])}"
        if exposed["blocked"]
        else ""
    )
