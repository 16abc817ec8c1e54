"""Finds, changes and describes load balancers for the `nova0 balancer` commands."""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

from nova0.cli import credential_files, nouns
from nova0.cli.cloud import key_manager
from nova0.cli.cloud.balancer_options import HTTPS
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Progress, Result, counted
from nova0.cli.servers import servers
from nova0.deprecation import warn_user

SERVICE = "load-balancer"
TIMEOUT_S = 120.0
POLL_INTERVAL_S = 0.1
Overview = dict[str, Any]


def listed(cloud: Cloud, **query: str) -> list[Overview]:
    return sorted(cloud.pages(SERVICE, "/overviews", "overviews", **query), key=name_of)


def find(cloud: Cloud, name: str) -> Overview:
    """Return the project's load balancer with this name or ID. An administrator can give any ID or PROJECT/NAME."""
    found = listed(cloud, all_projects="true") if cloud.is_admin else listed(cloud)
    candidates = [one for one in found if one["project_id"] == cloud.project_id or one["id"] == name]
    if all(one["name"] != name for one in candidates) and (qualified := nouns.split_project(cloud, name)):
        candidates, name = [one for one in found if one["project_id"] == qualified[0]], qualified[1]
    return nouns.chosen(candidates, name, "load balancer")


def read(cloud: Cloud, balancer_id: str) -> Overview:
    return dict(cloud.get(SERVICE, f"/overviews/{balancer_id}")["overview"])


def name_of(balancer: Overview) -> str:
    return str(balancer["name"] or balancer["id"])


def address_of(balancer: Overview) -> str:
    return str(balancer["lan_address"] or balancer["vip_address"])


def ports_of(listeners: list[dict[str, Any]]) -> str:
    ports = sorted((one["protocol_port"], one["protocol"].lower().removeprefix("terminated_")) for one in listeners)
    return ", ".join(f"{port}/{protocol}" for port, protocol in ports)


def server_ids(cloud: Cloud, names: list[str]) -> list[str]:
    return [servers.find(cloud, name)["id"] for name in names]


@contextmanager
def port_fields(cloud: Cloud, args: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield the request's fields for the port options. A secret holds the certificate until the listener has a copy."""
    fields: dict[str, Any] = {"ports": args.port} if args.port else {}
    if args.check_path is not None:
        fields["check_path"] = args.check_path
    if not args.cert:
        if args.key or any(one["protocol"] == HTTPS for one in args.port or ()):
            raise Failure("HTTPS needs --cert FILE. If the servers handle TLS themselves, use a tcp port", code=2)
        yield fields
        return
    paths = list(filter(None, (args.cert, args.key)))
    pem = "\n".join(map(credential_files.pem, paths)).encode()
    expiration = datetime.now(UTC) + timedelta(days=1)  # An interrupted command cannot delete the secret.
    secret = key_manager.store(cloud, "balancer-upload", pem, f"{expiration:%Y-%m-%dT%H:%M:%SZ}")
    try:
        yield fields | {"certificate_ref": secret["secret_ref"]}
    except Failure as failure:
        raise Failure(failure.message.replace(secret["secret_ref"], " with ".join(paths)), failure.code) from failure
    finally:
        try:
            cloud.delete(key_manager.SERVICE, f"/secrets/{secret['id']}")
        except Failure:
            warn_user(f"a temporary copy of the key remains: run `nova0 secret rm {secret['id']}`")


def wait(cloud: Cloud, args: argparse.Namespace, balancer: Overview) -> Overview:
    """Return the load balancer once its host has applied all changes. Raise Failure after an error or a timeout."""
    progress, name = Progress(quiet=args.json), name_of(balancer)
    hint = f"see `nova0 balancer show {servers.typed(name)}`"
    try:
        while (status := balancer["provisioning_status"]).startswith("PENDING") and not balancer["fault"]:
            if progress.elapsed() > TIMEOUT_S:
                raise Failure(f"load balancer {name} is still {status} after {TIMEOUT_S:.0f} s: {hint}")
            progress.stage("waiting for the host")
            time.sleep(POLL_INTERVAL_S)  # polling: as any client of the Octavia API
            balancer = read(cloud, balancer["id"])
    except KeyboardInterrupt:
        raise Failure(f"interrupted: the change continues in the background; {hint}", code=130) from None
    finally:
        progress.end()
    if balancer["fault"]:
        raise Failure(f"load balancer {name} is saved, but has the status {status}: {balancer['fault']}")
    return balancer


def change(cloud: Cloud, args: argparse.Namespace, method: str, path: str, **fields: Any) -> Result:
    """Create or update a load balancer, wait for its host, and return the result."""
    balancer = wait(cloud, args, cloud.ask(method, SERVICE, path, json={"overview": fields}).json()["overview"])
    ports = ports_of(balancer["listeners"]) or "no port"
    targets = counted(len({one["address"] for one in balancer["members"]}), "server")
    return Result(balancer, f"{name_of(balancer)} at {address_of(balancer)} forwards {ports} to {targets}")
