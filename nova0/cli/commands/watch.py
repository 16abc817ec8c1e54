"""Show server and cluster events as they happen.

The command reports servers that are created, start, stop, fail or are deleted, and members that join, leave or become
unreachable. It also shows casts (one-way messages between agents). Press Ctrl-C to exit.

Member events appear even while the controller is down. Server events cover the servers that your clouds.yaml entry can
see, which for an administrator is all servers.

Example:
    $ nova0 watch
    12:01:01  first                created
    12:01:04  first                active on lab2
    12:01:07  lab2/host            up -> suspect
    12:01:09  lab2/host            suspect -> down (stopped, reported by lab3)
    $ nova0 watch --json | jq .
"""

import argparse
from collections.abc import Iterator, Mapping
from typing import Any

from nova0.cli import number

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--count", type=number.whole(1), metavar="N", help="exit after N events")


def run(args: argparse.Namespace) -> int:
    import json
    import time

    from nova0.cli.machine import mesh_door
    from nova0.cli.output import say
    from nova0.cli.terminal import stop_when_unread

    stop_when_unread()
    seen = 0
    with mesh_door.local_node(args) as node:
        servers = _servers(args)
        for event in _together(node.watch(), servers.follow() if servers else iter(())):
            if args.json:
                print(json.dumps({"at": time.time(), **event}, default=str, ensure_ascii=False), flush=True)
            else:
                say(f"{time.strftime('%H:%M:%S')}  {line(event, servers.networks if servers else {})}")
            if servers and event.get("topic") == "network":
                servers.unnamed = True
            seen += event.get("event") != "watching"
            if args.count and seen >= args.count:
                break
    return 0


def _servers(args: argparse.Namespace) -> Any:
    """None, and why, where no cloud can be asked from here."""
    import os

    from nova0.cli import terminal
    from nova0.cli.cloud import clouds
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.cluster import own_guests
    from nova0.cli.failure import Failure, NoCloud
    from nova0.cli.machine import settings
    from nova0.cli.servers.server_events import ServerEvents

    state_path = settings.folder(args)
    try:
        name = os.environ.get("OS_CLOUD")
        if not name:  # who may see all, where there is that entry
            try:
                clouds.find("nova0-admin", state_path)
                name = "nova0-admin"
            except Failure:
                name = "nova0"
        return ServerEvents(Cloud.named(name, state_path))
    except Failure as failure:
        why = own_guests.explained(args, failure) if isinstance(failure, NoCloud) else failure.message
        terminal.complain(f"servers are not shown: {why}")
        return None


def _together(*sources: Iterator[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """The events of all as they come, until the first source ends. Raises what that one raises."""
    import queue
    import threading

    from nova0.cli.terminal import stop_if_unread

    received: queue.SimpleQueue[tuple[bool, Any]] = queue.SimpleQueue()

    def listen(source: Iterator[dict[str, Any]], first: bool) -> None:
        try:
            for event in source:
                received.put((False, event))
        except Exception as error:  # noqa: BLE001 - told where events are read
            received.put((True, error))
        else:
            if first:
                received.put((True, None))

    for number_, source in enumerate(sources):
        threading.Thread(target=listen, args=(source, number_ == 0), daemon=True).start()
    while True:
        try:
            ends, event = received.get(timeout=1.0)
        except queue.Empty:
            stop_if_unread()
            continue
        if ends and event is None:
            return
        if ends:
            raise event
        yield event


def line(event: Mapping[str, Any], networks: Mapping[str, str] | None = None) -> str:
    """One event for people. `networks`: id -> name, as far as known."""
    kind = event.get("event")
    if kind == "server":
        where = f" on {event['host']}" if event.get("host") and event["what"] != "created" else ""
        return f"{event['name']:<20} {event['what']}{where}" + (f": {event['detail']}" if event.get("detail") else "")
    if kind == "member":
        detail = f" ({event['detail']})" if event.get("detail") else ""
        return f"{event['node']:<20} {event['was']} -> {event['status']}{detail}"
    if kind == "cast":
        sentence = _sentence(event, networks or {}) or f"{event['topic']}.{event['method']} {event['arguments']}"
        return f"{event['publisher']:<20} {sentence}"
    if kind == "watching":
        return f"{event['node']:<20} watching"
    rest = " ".join(f"{key}={value}" for key, value in event.items() if key != "event")
    return f"{kind} {rest}"


def _sentence(event: Mapping[str, Any], networks: Mapping[str, str]) -> str:
    """What nova0's own casts mean; "" of others."""
    arguments = event.get("arguments")
    if not isinstance(arguments, dict):
        return ""
    topic = str(event["topic"]).partition("@")[0]
    if (topic, event["method"]) == ("network", "changed"):
        network = str(arguments.get("network_id"))
        return f"network {networks.get(network, network)} changed: its hosts are updating"
    if (topic, event["method"]) == ("conductor", "power_changed"):
        why = f" ({arguments['reason']})" if arguments.get("reason") else ""
        return f"server {arguments.get('uuid')} changed state on its host{why}"
    return ""
