"""Print a command that gives another machine or user access as the user demo.

The printed command contains a password, which grants all of demo's permissions but no administrator rights. It also
contains the API address, so the API must be reachable by the client (`nova0 up --public ADDR`).

Each machine can log in to the servers that it launches. With --with-key, the command also contains this machine's
private SSH key, so that the other machine can log in to every server that was launched here, in any project.

--kubernetes prints a cloud.conf for the OpenStack cloud controller manager and the Cinder CSI driver instead, and works
on any client. Each run creates an application credential with the member role in your project. The command also
says how many more Services fit the project's quotas. See docs/how-to/kubernetes.md.

Example:
    $ sudo nova0 client
    nova0 client add <<< eNpVzr0KwjAUBeB3...
    $ nova0 client --kubernetes > cloud.conf
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--local", action="store_true", help="the command is for another user of this machine")
    parser.add_argument("--with-key", action="store_true", help="include this machine's SSH key for servers")
    parser.add_argument("--kubernetes", action="store_true", help="print a cloud.conf for Kubernetes")
    parser.add_argument("--region", metavar="CELL", help="with --kubernetes: the cell that has the nodes")


def run(args: argparse.Namespace) -> Result | int:
    import ipaddress
    import sys
    from urllib.parse import urlsplit

    from nova0.cli.cloud import client_entry, ssh_key
    from nova0.cli.failure import Failure
    from nova0.cli.machine import processes, settings
    from nova0.cli.machine.person import caller

    if args.kubernetes and args.with_key:
        raise Failure("--with-key cannot be combined with --kubernetes", code=2)
    if args.kubernetes:
        return _print_cloud_conf(args)
    if args.region:
        raise Failure("--region needs --kubernetes", code=2)
    state_path = settings.state_path(args)
    facts = processes.facts(state_path, "controller")
    if facts is None:
        raise Failure("no controller runs here: run this on the controller (see `nova0 agents`)")
    host = urlsplit(facts["api_url"]).hostname or ""
    try:
        loopback = ipaddress.ip_address(host).is_loopback
    except ValueError:
        loopback = host == "localhost"
    if loopback and not args.local:
        problem = (
            f"the API is reachable only from this machine ({facts['api_url']}). For another machine, run `nova0 down` "
            f"and `nova0 up --daemon --public {'ADDR' if facts.get('alone') else facts['address']}`; guests keep "
            "running. For another user of this machine, add --local"
        )
        if sys.stdout.isatty():
            raise Failure(problem)
        print(f"nova0: {problem}", file=sys.stderr)  # Released scripts pass the line to a local user without --local.
    key = ssh_key.export(ssh_key.path_of(caller(), state_path)) if args.with_key else ""
    credentials = client_entry.made(state_path, facts["api_url"], key)
    return Result(
        {"api_url": facts["api_url"], "credentials": credentials}, lambda: print(f"nova0 client add <<< {credentials}")
    )


def _print_cloud_conf(args: argparse.Namespace) -> int:
    import sys

    from nova0.cli.cloud import kubernetes
    from nova0.cli.cloud.cloud import Cloud

    text, notes = kubernetes.configuration(Cloud.of(args), args.region, allows_loopback=args.local)
    Result({"cloud_conf": text}, lambda: print(text)).show(args.json)
    for note in notes:
        print(f"nova0: {note}", file=sys.stderr)
    return 0
