"""Add `--os-cloud` to suggested `openstack` commands. The API cannot, because it does not know clouds.yaml."""

from __future__ import annotations

import re
import shlex

_COMMAND = re.compile(r"(?<![^\s`(])openstack (?=(?:[a-z]+ ){1,4}[a-z])")
_RAISES_LIMIT = re.compile(r"(?<=an administrator runs `)(?=nova0 )")
_ADMIN_ONLY = ("compute service", "volume service", "server migrate", "server set --state")


def client(cloud: str) -> str:
    """Return the start of an `openstack` command line for a clouds.yaml entry."""
    return f"openstack --os-cloud {shlex.quote(cloud)}"


def as_administrator(text: str) -> str:
    """Select the administrator's credentials in each command of a message that raises a quota or a ratio."""
    return _RAISES_LIMIT.sub("OS_CLOUD=nova0-admin ", text)


def qualify(text: str, cloud: str, admin_cloud: str) -> str:
    """Select `cloud` in each `openstack` command of a message, or `admin_cloud` if the command needs the admin role."""
    return _COMMAND.sub(
        lambda found: client(admin_cloud if text.startswith(_ADMIN_ONLY, found.end()) else cloud) + " ", text
    )
