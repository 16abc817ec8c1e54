"""Print a command that gives another machine or user access as the user demo.

The printed command contains a password, which grants all of demo's permissions but no administrator rights. It also
contains the API address, so the API must be reachable by the client (`nova0 up --public ADDR`).

Example:
    $ sudo nova0 client
    nova0 client add <<< eNpVzr0KwjAUBeB3...
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> int:
    import ipaddress
    import sys
    from urllib.parse import urlsplit

    from nova0.cli.cloud import client_entry
    from nova0.cli.failure import Failure
    from nova0.cli.machine import processes, settings

    state_path = settings.state_path(args)
    facts = processes.facts(state_path, "controller")
    if facts is None:
        raise Failure("no controller runs here: run this on the controller (see `nova0 agents`)")
    host = urlsplit(facts["api_url"]).hostname or ""
    try:
        loopback = ipaddress.ip_address(host).is_loopback
    except ValueError:
        loopback = host == "localhost"
    if loopback:
        print(
            f"nova0: the API is reachable only from this machine ({facts['api_url']}). For remote access, run `nova0 "
            "down`, then `nova0 up --daemon --public ADDR`; guests keep running",
            file=sys.stderr,
        )
    print(f"nova0 client add <<< {client_entry.made(state_path, facts['api_url'])}")
    return 0
