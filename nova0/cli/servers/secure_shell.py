"""ssh into a guest, through its host: which key, which user, which way.

Never straight to its address: that is the address of something else on this machine's own network, if of anything.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import shutil
import sys
from pathlib import Path
from typing import Any

from nova0.cli.cloud import ssh_key
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.cli.machine.person import caller
from nova0.cli.servers import servers

_RUNS = ("ACTIVE", "RESCUE", "VERIFY_RESIZE", "PASSWORD", "MIGRATING")
_USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,63}")


def login(args: argparse.Namespace) -> int:
    """Become ssh. Returns only by raising Failure."""
    state_path = settings.folder(args)
    if shutil.which("ssh") is None:
        raise Failure("ssh was not found: install openssh-client")
    cloud = Cloud.named(state_path=state_path)
    server = servers.find(cloud, args.name)
    if server["status"] in _RUNS and servers.is_pretended(cloud, server["id"]):
        raise Failure(f"{server['name']} is simulated (its host uses the fake driver), so you cannot log in to it")
    if not servers.addresses(server):
        raise Failure(f"{server['name']} has no address: `nova0 log {servers.typed(server['name'])}` shows its console")
    if server["status"] not in _RUNS:
        runs_again = f"start {servers.typed(server['name'])}` starts it"
        remedy = runs_again if server["status"] in ("SHUTOFF", "PAUSED", "SUSPENDED") else "ps` shows more"
        raise Failure(f"{server['name']} is {server['status']}, not ACTIVE: `nova0 {remedy}")
    identity = Path(args.identity) if args.identity else ssh_key.path_of(caller(), state_path)
    if not identity.exists():
        raise Failure(f"the key {identity} does not exist: specify one with --identity")
    command = [*options(identity, _alias(cloud, server)), "-o", f"ProxyCommand={_proxy(args, server['id'])}"]
    user = args.user or _user(cloud, server)
    command += ["-l", user, server["id"], *args.remote]
    sys.stdout.flush()
    os.execvp("ssh", ["ssh", *command])  # noqa: S606 - no shell is wanted


def options(identity: Path, alias: str) -> list[str]:
    """Host keys are kept by server id, since addresses are used again by later servers."""
    return [
        "-i", str(identity), "-o", "IdentitiesOnly=yes", "-o", f"HostKeyAlias={alias}",
        "-o", "StrictHostKeyChecking=accept-new", "-o", f"UserKnownHostsFile={identity}.known_hosts",
        "-o", "LogLevel=ERROR", "-o", "ConnectTimeout=20", "-o", "ServerAliveInterval=60",
    ]  # fmt: skip


def _alias(cloud: Cloud, server: dict[str, Any]) -> str:
    """Its id, and the request that made the disk it boots from: each disk has a host key of its own."""
    made_by = ["rescue"] if server["status"] == "RESCUE" else ["rebuild", "evacuate"]
    actions = cloud.get("compute", f"/servers/{server['id']}/os-instance-actions")["instanceActions"]
    return "-".join([server["id"], *[one["request_id"] for one in actions if one["action"] in made_by][:1]])


def _proxy(args: argparse.Namespace, server_id: str) -> str:
    words = [sys.executable, "-P", "-m", "nova0.cli.main", "tunnel", server_id, "22"]
    if args.config_file:
        words += ["--config-file", args.config_file]
    return shlex.join(words).replace("%", "%%")


def _user(cloud: Cloud, server: dict[str, object]) -> str:
    image = server.get("image")
    try:
        if isinstance(image, dict):
            user = str(cloud.get("image", f"/images/{image['id']}").get("os_admin_user") or "root")
            return user if _USER.fullmatch(user) else "root"  # an image may be anybody's
    except NotFound:
        pass
    return "root"
