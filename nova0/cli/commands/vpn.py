"""Manage WireGuard access to a project's network: create, list or revoke client configurations.

Adding the first client creates the VPN server. Servers on the network see each client as a member of the security group
`default`. The client's private key is generated locally and stored only in its configuration file.

Example:
    $ nova0 vpn demo --client laptop
    laptop.conf routes 10.0.0.0/24 through 192.0.2.11:51821: connect with `wg-quick up ./laptop.conf`
    $ nova0 vpn demo --list
    $ nova0 vpn demo --revoke laptop
    $ nova0 vpn demo --delete
"""

import argparse
from typing import Any

from nova0.cli.output import Result, Rows, say

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    configure_scope(parser, "project", nargs="?")
    what = parser.add_mutually_exclusive_group()
    what.add_argument(
        "--client", metavar="NAME", help="name of the new client (default: the first unused of vpn1, vpn2, ...)"
    )
    what.add_argument("--list", action="store_true", help="list VPN servers and clients")
    what.add_argument("--revoke", metavar="NAME", help="revoke this client's access")
    what.add_argument("--delete", action="store_true", help="delete the VPN server, which revokes all its clients")
    configure_client(parser)


def configure_scope(parser: argparse.ArgumentParser, project: str, **more: Any) -> None:
    """Add the arguments that select a VPN. `project` is the name of the argument or option for its project."""
    parser.add_argument(project, metavar="PROJECT", help="project name or ID (default: your project)", **more)
    parser.add_argument("--network", metavar="NETWORK", help="network name or ID, if the project has several networks")


def configure_client(parser: argparse.ArgumentParser) -> None:
    """Add the options for a new client."""
    parser.add_argument(
        "--output", metavar="FILE", help="configuration file to create, or - for standard output (default: NAME.conf)"
    )
    parser.add_argument("--endpoint", metavar="ADDR", help="name or address by which the client reaches the host")
    parser.add_argument(
        "--host", metavar="HOST", help="host for a new VPN server (admin only; default: the controller's host)"
    )


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import vpns
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure

    if (args.list or args.revoke or args.delete) and (args.output or args.endpoint or args.host):
        raise Failure("--output, --endpoint and --host apply only when adding a client")
    project = vpns.Project(Cloud.of(args), args.project, args.network)
    if args.list:
        found = project.servers()
        if not found:
            return Result(found, "the project has no VPN: create one with `nova0 vpn`")
        rows = [
            [" ".join(vpn["routes"]), vpns.endpoint(vpn), vpn["status"], _names(vpn), vpn["error"]] for vpn in found
        ]
        return Result(found, Rows(["ROUTES", "ENDPOINT", "STATUS", "CLIENTS", "ERROR"], rows, below="ERROR"))
    if args.revoke is not None:
        result, line = project.revoke(args.revoke), f"{args.revoke} is revoked"
    elif args.delete:
        result, line = (
            project.delete(),
            "the VPN is deleted: its clients are disconnected when its host receives the change",
        )
    else:
        result = project.add_client(args.client, args.output, args.endpoint, args.host)
        file = result["file"]
        line = f"{file} routes {', '.join(result['routes'])} through {result['endpoint']}: connect with "
        line += f"`wg-quick up {file if '/' in file else './' + file}`"

    def print_text() -> None:
        if "config" in result:
            print(result["config"], end="")
        else:
            say(line)

    return Result(result, print_text)


def _names(vpn: dict[str, list[dict[str, str]]]) -> str:
    return " ".join(client["name"] + "(suspended)" * bool(client.get("is_suspended")) for client in vpn["clients"])
