"""ssh into a guest, through its host: which key, which user, which way.

Never straight to its address: that is the address of something else on this machine's own network, if of anything.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from http import HTTPStatus
from pathlib import Path
from typing import IO, Any, NoReturn
from urllib.parse import urlsplit

from nova0.cli.cloud import ssh_key
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.cloud.http_client import READ_WITHIN_S
from nova0.cli.failure import Failure
from nova0.cli.machine import settings
from nova0.cli.machine.person import caller
from nova0.cli.output import Passing, Progress
from nova0.cli.servers import file_copy, host_view, launching, servers
from nova0.objects import oci
from nova0.objects.capabilities import CONTAINER, vm_mode
from nova0.system.packages import local_name

BOOT_TIMEOUT_S = 300.0
READY_GRACE_S = 10.0  # After its login prompt, a guest gets this long to start its SSH server.
OLD_PROMPT_S = 90.0  # For this long after a restart, a prompt in the console log may be from the previous boot.
POLL_INTERVAL_S = 1.0
_REPLACES_DISK = ("rebuild", "evacuate", "recover", "restoreSnapshot", "restoreBackup")
# These actions boot a guest without updating the server's launch time.
_BOOTS = (*_REPLACES_DISK, "start", "reboot", "resize", "revertResize", "migrate", "rescue", "unrescue", "unshelve",
          "restore", "changeShares")  # fmt: skip
_CONTAINER_EXEC = (
    "from nova0.system.monkey import patch_all; patch_all(); "
    "from nova0.cli.servers.container_exec import main; raise SystemExit(main())"
)
_RUNS = ("ACTIVE", "RESCUE", "VERIFY_RESIZE", "PASSWORD", "MIGRATING")
_USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,63}")


def become(command: list[str]) -> NoReturn:
    """Replace this process with ssh."""
    sys.stdout.flush()
    os.execvp(command[0], command)  # noqa: S606 - no shell is wanted


def runner(args: argparse.Namespace, name: str) -> file_copy.Run:
    """Wait for the server to boot, and return a function that does the steps of a copy."""
    through_host = files_command(args, name)
    ssh = through_host or command_line(args, name)

    def run(step: file_copy.Step, stdin: IO[bytes] | None, stdout: IO[bytes] | None) -> int:
        null, words = subprocess.DEVNULL, step.operation if through_host else [shlex.join(step.program)]
        return subprocess.call([*ssh, *words], stdin=stdin or null, stdout=stdout or null)

    return run


def files_command(args: argparse.Namespace, name: str) -> list[str] | None:
    """Return the command with which the host copies the files of an OCI container or of a stopped system container."""
    cloud = Cloud.named(state_path=settings.folder(args))
    server = servers.find(cloud, name)
    properties = servers.image_properties(cloud, server["id"])
    is_application, is_stopped = oci.is_oci(properties), server["status"] in ("SHUTOFF", "ERROR")
    if args.identity or not (is_application or (vm_mode(properties) == CONTAINER and is_stopped)):
        return None
    try:
        cloud.ask("GET", "nova0", f"/servers/{server['id']}/files")
    except Failure as failure:  # The programs of a running container can still do the work.
        if is_stopped and not isinstance(failure, NotFound):
            raise
        return None
    user = args.user if is_application else args.user or _user(cloud, server)
    return [*_container_exec(args), "--files", *_as_user(user), server["id"]]


def _container_exec(args: argparse.Namespace) -> list[str]:
    return [sys.executable, "-P", "-c", _CONTAINER_EXEC, f"--state={settings.folder(args)}"]


def _as_user(user: str | None) -> list[str]:
    if not user or user == "root":
        return ["--root"] * bool(user)
    try:
        oci.check_user(user)
    except ValueError as error:
        raise Failure(str(error), code=2) from None
    return [f"--user={user}"]


def command_line(args: argparse.Namespace, name: str, *, prefers_ssh: bool = False) -> list[str]:
    """Wait for the server to boot, and return ssh or an equivalent command that logs in to it. Raise Failure.

    A system container is entered through its host, unless `prefers_ssh` or a key is given, or the cloud cannot do that.
    """
    state_path = settings.folder(args)
    cloud = Cloud.named(state_path=state_path)
    server, progress = servers.find(cloud, name), Progress(quiet=not sys.stderr.isatty())
    if server["status"] == "BUILD":
        try:
            server = launching.built(cloud, server["id"], progress, BOOT_TIMEOUT_S)
        finally:
            progress.end()
    if server["status"] in _RUNS and servers.is_pretended(cloud, server["id"]):
        raise Failure(f"{server['name']} is simulated (its host uses the fake driver), so you cannot log in to it")
    properties = servers.image_properties(cloud, server["id"])
    is_application = oci.is_oci(properties)
    if getattr(args, "dockers_tty", False):  # With other servers, -it still names the key file `t`.
        args.tty = is_application or (vm_mode(properties) == CONTAINER and not os.path.exists("t"))
        args.identity = args.identity if args.tty else "t"
    may_enter = vm_mode(properties) == CONTAINER and not (is_application or prefers_ssh or args.identity)
    program = _container_exec(args)
    if may_enter and server["status"] in _RUNS and _can_enter(cloud, server["id"]):
        return [*program, f"--login={args.user or _user(cloud, server)}", server["id"]]
    if not servers.addresses(server) and not is_application and not (may_enter and server["status"] not in _RUNS):
        raise Failure(
            f"{server['name']} has no address: `nova0 log {servers.typed_for(cloud, server)}` shows its console"
        )
    if server["status"] not in _RUNS:
        servers.refuse_disk_pause(cloud, server, server["name"])
        runs_again = f"start {servers.typed_for(cloud, server)}` starts it"
        remedy = runs_again if server["status"] in ("SHUTOFF", "PAUSED", "SUSPENDED") else "ps` shows more"
        raise Failure(f"{server['name']} is {server['status']}, not ACTIVE: `nova0 {remedy}")
    if is_application:
        if args.identity:
            raise Failure("an OCI container needs no key: omit -i, because the input is always passed on", code=2)
        return [*program, *_as_user(args.user), server["id"]]
    if shutil.which("ssh") is None:
        raise Failure(f"ssh was not found: install {local_name('openssh-client')}")
    identity = Path(args.identity) if args.identity else ssh_key.path_of(caller(), state_path)
    shared = [] if args.identity else [ssh_key.shared_path(identity, cloud.entry["auth"]["auth_url"])]
    shared += [] if args.identity else ssh_key.restored_paths(identity)
    keys = [one for one in (identity, *shared) if one.exists()]
    if not keys:
        hint = "" if args.identity else ", or get the controller's key with `sudo nova0 client --with-key` there"
        if not args.identity and not server.get("key_name"):
            rebuild = f"nova0 rebuild --with-key {servers.typed_for(cloud, server)}"
            hint += f". The server has no key pair: `{rebuild}` erases its disk and gives it a new key"
        raise Failure(f"the key {identity} does not exist: specify one with --identity{hint}")
    command = [*options(keys[0], _alias(cloud, server)), *(word for one in keys[1:] for word in ("-i", str(one)))]
    command += ["-o", f"ProxyCommand={_proxy(args, server['id'])}"]
    user = args.user or _user(cloud, server)
    _wait_for_guest(cloud, server)
    return ["ssh", *command, "-l", user, server["id"]]


def _can_enter(cloud: Cloud, server_id: str) -> bool:
    try:
        cloud.ask("GET", "nova0", f"/servers/{server_id}/shell")
    except Failure:  # The controller or the host is too old, the server is in a cell, or the role allows only SSH.
        return False
    return True


def _wait_for_guest(cloud: Cloud, server: dict[str, Any]) -> None:
    """Wait until a recently started guest answers on the SSH port. After the timeout, ssh reports the error."""
    path, headers = f"/servers/{server['id']}/os-instance-actions", {"OpenStack-API-Version": "compute 2.58"}
    actions = cloud.ask("GET", "compute", path, headers=headers).json()["instanceActions"]
    # The guest boots at the end of an action, which may first copy a disk for a long time.
    started = [one["updated_at"] for one in actions if one["action"] in _BOOTS]
    ages = [host_view.age_s(moment) for moment in (*started, server.get("OS-SRV-USG:launched_at")) if moment]
    deadline = time.monotonic() + BOOT_TIMEOUT_S - min(ages, default=BOOT_TIMEOUT_S)
    old_prompt_until = deadline - BOOT_TIMEOUT_S + OLD_PROMPT_S if started else 0.0
    line, booting_at = Passing(), time.monotonic()
    try:
        while time.monotonic() < min(deadline, max(booting_at + READY_GRACE_S, old_prompt_until)):
            if not _ssh_port_is_closed(cloud, server["id"]):
                return
            line.draw("waiting for the guest to boot ...")
            time.sleep(POLL_INTERVAL_S)
            if cloud.get("compute", f"/servers/{server['id']}")["server"]["status"] not in _RUNS:
                return
            if not launching.is_ready(servers.console(cloud, server["id"], lines=10)):
                booting_at = time.monotonic()
    except Failure:  # The host is unreachable, which the tunnel reports.
        return
    finally:
        line.clear()


def _ssh_port_is_closed(cloud: Cloud, server_id: str) -> bool:
    """Return whether the host reports that the guest does not accept connections. Other errors are left to ssh."""
    from nova0 import websocket

    url = urlsplit(cloud.endpoint("nova0"))
    try:
        with cloud.client.dial(url.scheme, url.netloc).sock as connection:
            connection.settimeout(READ_WITHIN_S)
            websocket.connect(
                connection, url.netloc, f"{url.path}/tunnel/{server_id}/22", {"X-Auth-Token": cloud.token}
            )
    except websocket.Refused as error:
        return error.status == HTTPStatus.BAD_GATEWAY
    except OSError:
        pass
    return False


def options(identity: Path, alias: str) -> list[str]:
    """Host keys are kept by server id, since addresses are used again by later servers."""
    return [
        "-i", str(identity), "-o", "IdentitiesOnly=yes", "-o", f"HostKeyAlias={alias}",
        "-o", "StrictHostKeyChecking=accept-new", "-o", f"UserKnownHostsFile={identity}.known_hosts",
        "-o", "LogLevel=ERROR", "-o", "ConnectTimeout=20", "-o", "ServerAliveInterval=60",
    ]  # fmt: skip


def _alias(cloud: Cloud, server: dict[str, Any]) -> str:
    """Its id, and the request that made the disk it boots from: each disk has a host key of its own."""
    made_by = ("rescue",) if server["status"] == "RESCUE" else _REPLACES_DISK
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
        properties = cloud.get("image", f"/images/{image['id']}") if isinstance(image, dict) else None
    except NotFound:  # The server keeps the properties of a deleted image, such as the image of a copy.
        properties = None
    if properties is None:
        properties = servers.image_properties(cloud, str(server["id"]))
        if not isinstance(image, dict) and vm_mode(properties) != CONTAINER:
            return "root"
    user = str(properties.get("os_admin_user") or "root")
    return user if _USER.fullmatch(user) else "root"  # an image may be anybody's
