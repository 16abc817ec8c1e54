"""Follows a guest's first-boot configuration, by cloud-init or by the tiny image, on its console."""

from __future__ import annotations

import re
import time
from typing import NamedTuple

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.servers import servers
from nova0.objects.instant import SSH_READY_NOTE

BRIEF_WAIT_S = 2.0
START_GRACE_S = 30.0  # A guest that has not started cloud-init this long after its login prompt has none.
POLL_INTERVAL_S = 0.5


class Outcome(NamedTuple):
    has_started: bool
    has_ended: bool
    failure: str | None = None


def outcome(console: str, *, has_user_data: bool) -> Outcome:
    """Interpret the console log of a guest that has finished booting."""
    if "nova0-tiny" in console:
        if ended := re.search(r"user data ended: ([0-9]{1,3})\s", console):
            return Outcome(
                True, True, None if ended[1] == "0" else f"the user data script exited with status {ended[1]}"
            )
        if "user data is not a #! script" in console:
            return Outcome(True, True, "the tiny image runs user data only if it starts with #!")
        return Outcome(True, not has_user_data)
    failure = None
    if re.search(r"(?:Failed to run|Running) module scripts[-_]user.{0,300}(?:\)|failed)", console):
        failure = "cloud-init reports that the user data script failed"
    elif module := re.search(r"Running module ([a-z_-]{1,64}) .{0,300} failed", console):
        failure = f"cloud-init reports that its module {module[1]} failed"
    elif "Failed loading yaml blob" in console:
        failure = "cloud-init reports that the user data is not valid YAML"
    elif "Unhandled non-multipart" in console:
        failure = "cloud-init ignored the user data, which must start with #! or #cloud-config"
    # User data can replace the final message, so the end of the systemd unit counts too.
    has_ended = re.search(
        r"Cloud-init v\. \S{1,80} finished at|(?:Finished|Failed to start) .{0,200}cloud-final", console
    )
    return Outcome("Cloud-init v. " in console or SSH_READY_NOTE in console, bool(has_ended), failure)


def early_failure(cloud: Cloud, server_id: str) -> str | None:
    """Return how the user data failed, if the console shows that within BRIEF_WAIT_S."""
    deadline = time.monotonic() + BRIEF_WAIT_S
    while True:
        found = outcome(servers.console(cloud, server_id), has_user_data=True)
        if found.has_ended or found.failure or time.monotonic() > deadline or servers.is_pretended(cloud, server_id):
            return found.failure
        time.sleep(servers.POLL_S)


def wait(cloud: Cloud, server_id: str, name: str, *, has_user_data: bool, timeout_s: float) -> None:
    """Wait until a booted guest is configured. Raise Failure if that fails, cannot be observed, or takes too long."""
    began, kept = time.monotonic(), f"see `nova0 log {servers.typed(name)}`. The server was kept"
    while True:
        found = outcome(servers.console(cloud, server_id), has_user_data=has_user_data)
        waited_s = time.monotonic() - began
        if found.failure:
            raise Failure(f"{name}: {found.failure}: {kept}")
        if found.has_ended:
            return
        if not found.has_started and waited_s > START_GRACE_S:
            if has_user_data:
                raise Failure(
                    f"{name}: the console shows no sign of cloud-init, so the user data may not have run: {kept}"
                )
            return
        if waited_s > timeout_s:
            raise Failure(f"{name} is still running its user data or cloud-init (--timeout): {kept}")
        time.sleep(POLL_INTERVAL_S)
