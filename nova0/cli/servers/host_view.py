"""Servers with where they are and whether those hosts live, as far as this caller may know."""

from __future__ import annotations

import datetime
from pathlib import Path
from typing import Any, NamedTuple

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure

_LIVES = {"UP": "up", "DOWN": "down"}  # host_status where it says that alone


class HostOf(NamedTuple):
    host: str = ""
    state: str = ""


def listed(cloud: Cloud, state_path: Path, everyone: bool = False) -> list[dict[str, Any]]:
    """The caller's servers, or those of all projects, with details.

    A plain user sees neither hosts nor others' servers; on a machine whose clouds.yaml also holds `nova0-admin` for the
    same cloud, that entry is asked instead."""
    seer = cloud if cloud.is_admin else admin_of(cloud, state_path) or cloud
    query: dict[str, str] = {}
    if everyone:
        query = {"all_tenants": "true"}
    elif seer is not cloud:
        query = {"all_tenants": "true", "project_id": cloud.project_id}
    return list(seer.pages("compute", "/servers/detail", "servers", **query))


def of_servers(cloud: Cloud, state_path: Path, found: list[dict[str, Any]]) -> dict[str, HostOf]:
    """server id -> its host and that host's state; empty where the caller may not see it."""
    hosts = {server["id"]: str(server.get("OS-EXT-SRV-ATTR:host") or "") for server in found}
    states = {hosts[server["id"]]: _LIVES.get(server.get("host_status", ""), "") for server in found}
    if not all(states[host] for host in states if host):  # disabled, or evicted: that is not whether it lives
        states |= _states(cloud if cloud.is_admin else admin_of(cloud, state_path))
    return {id: HostOf(host, states.get(host, "") if host else "") for id, host in hosts.items()}


def troubles(cloud: Cloud, state_path: Path) -> dict[str, list[str]]:
    """What hosts can't mend, with the way out: lines by server, and by host those of a host itself."""
    found: dict[str, list[str]] = {}
    try:
        seer = cloud if cloud.is_admin else admin_of(cloud, state_path) or cloud
        for one in seer.get("nova0", "/troubles")["troubles"]:
            remedy = seer.qualify_hints(one["remedy"])
            found.setdefault(one["server"] or one["host"], []).append(f"{one['what']}: {remedy}")
    except Failure:  # a controller of an earlier version
        pass
    return found


def with_incompatible(hosts: dict[str, HostOf], issues: dict[str, list[str]]) -> dict[str, HostOf]:
    """Return `hosts` with the state "incompatible" for each host that `troubles()` reports as such.

    The compute API can only report these hosts as down.
    """
    from nova0.objects.host import INCOMPATIBLE_VERSION

    named = {host for host, lines in issues.items() if any(line.startswith(INCOMPATIBLE_VERSION) for line in lines)}
    return {id: one._replace(state="incompatible") if one.host in named else one for id, one in hosts.items()}


def firewall_warnings(cloud: Cloud, state_path: Path) -> list[str]:
    """Return a line for each host whose firewall blocks guest traffic, if the caller may see hosts."""
    if not (reported := troubles(cloud, state_path).items()):
        return []
    from nova0.objects.host import FIREWALL_BLOCKS  # It is slow to import, and most launches do not need it.

    return [f"host {host}: {line}" for host, lines in reported for line in lines if line.startswith(FIREWALL_BLOCKS)]


def _states(admin: Cloud | None) -> dict[str, str]:
    try:
        services = admin.get("compute", "/os-services", binary="nova-compute")["services"] if admin else []
    except Failure:
        return {}
    return {service["host"]: service["state"] for service in services}


def admin_of(cloud: Cloud, state_path: Path) -> Cloud | None:
    """The administrator of the same cloud, where clouds.yaml has one."""
    try:
        admin = Cloud.found(f"{cloud.name}-admin", state_path)
        if admin.entry["auth"]["auth_url"] != cloud.entry["auth"]["auth_url"]:
            return None
        admin.enter()
    except (Failure, KeyError):
        return None
    return admin


def admin_in_project(cloud: Cloud) -> Cloud | None:
    """Sign in as the administrator to the project of `cloud`. Return None without such credentials or such a role."""
    admin = admin_of(cloud, cloud.state_path) if cloud.state_path else None
    if admin is None:
        return None
    scope = {key: value for key, value in cloud.entry["auth"].items() if key.startswith("project_")}
    auth = admin.entry["auth"] | scope | {"password": admin.configured_password()}
    scoped = Cloud(admin.entry | {"auth": auth}, admin.name)  # It has no state path, so its token is not cached.
    try:
        scoped.sign_in()
    except Failure:
        return None
    return scoped if scoped.is_admin and scoped.project_id == cloud.project_id else None


def with_host_names(cloud: Cloud) -> Cloud:
    """Return the administrator's session where clouds.yaml has one, because only its errors name hosts."""
    return (admin_of(cloud, cloud.state_path) if cloud.state_path and not cloud.is_admin else None) or cloud


def age_s(created: str) -> float:
    """Seconds since an API timestamp."""
    moment = datetime.datetime.fromisoformat(created.replace("Z", "+00:00"))
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=datetime.UTC)
    return max(0.0, (datetime.datetime.now(datetime.UTC) - moment).total_seconds())
