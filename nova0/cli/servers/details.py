"""Collects the facts about one server from the Compute, Image and Block Storage APIs."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any

from nova0.cli import terminal
from nova0.cli.cloud import cells
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.servers import (
    application_settings,
    exits,
    host_dependencies,
    host_view,
    resource_usage,
    restore_points,
    servers,
    shares,
    snapshots,
)
from nova0.controller.auth import expiry as times
from nova0.objects import server_properties
from nova0.objects.instance import is_replicated, opts_in

NAME_WAIT_S, POLL_INTERVAL_S = 8.0, 0.2


def with_flavor(cloud: Cloud, server_id: str) -> dict[str, Any]:
    """Return the server with its own copy of the flavor, which remains after the flavor is deleted."""
    headers = {"OpenStack-API-Version": "compute 2.73"}
    return dict(cloud.ask("GET", "compute", f"/servers/{server_id}", headers=headers).json()["server"])


def collect(cloud: Cloud, server_id: str, *, with_secrets: bool = False) -> dict[str, Any]:
    """Return the document that `nova0 show --json` prints."""
    viewer = host_view.with_host_names(cloud)
    server = with_flavor(viewer, server_id)
    flavor, exposed = server["flavor"], cloud.get("nova0", "/exposed-ports")["exposed_ports"]
    zone = server.get("OS-EXT-AZ:availability_zone")
    cell = zone if zone and not server.get("OS-EXT-SRV-ATTR:host") and zone in cells.sites(cloud) else None
    dependencies = own_snapshots = application = points = None
    paths = {}
    with suppress(Failure):  # The server's cell is unreachable, or the controller has an earlier release.
        dependencies = host_dependencies.listed(viewer, server_id)
        own_snapshots = [one["name"] for one in snapshots.of_server(cloud, server)]
        application = application_settings.of_server(cloud, server_id)
        paths = _mount_paths(cloud, server)
        points = restore_points.of_server(cloud, server_id)
    if application and with_secrets:
        application = application_settings.of_server(cloud, server_id, with_secrets=True)
    volume_ids = [one["id"] for one in server["os-extended-volumes:volumes_attached"]]
    return {
        **{key: server[key] for key in ("id", "name", "status", "created")},
        **{key: server[key] for key in ("description", "tags", "locked", "locked_reason")},
        "task": server.get("OS-EXT-STS:task_state"),
        "reason": servers.reason(viewer, server) or None,
        **exits.fields(exits.of_server(viewer, server_id)),
        "host": server.get("OS-EXT-SRV-ATTR:host"),
        "cell": cell,
        "replicated": is_replicated(server["metadata"]) and opts_in(server["metadata"], True),
        "image": _image_name(cloud, server["image"]["id"]) if server["image"] else None,
        "flavor": {"name": flavor["original_name"], **{key: flavor[key] for key in ("vcpus", "ram", "disk")}},
        "addresses": [
            {"address": one["addr"], "network": network, "type": one["OS-EXT-IPS:type"]}
            for network, entries in server["addresses"].items()
            for one in entries
        ],
        "lan_name": lan_name(cloud, server_id),
        "exposed_ports": [
            {key: one[key] for key in ("port", "address", "host_port")} | {"protocol": one.get("protocol", "tcp")}
            for one in exposed
            if one["server_id"] == server_id
        ],
        "volumes": [_volume(cloud, cell, id) | {"path": paths.get(id)} for id in volume_ids],
        "application": application,
        "usage": resource_usage.of(cloud, f"/servers/{server_id}"),
        "host_dependencies": dependencies,
        "snapshots": own_snapshots,
        "restore_points": points,
        "shares": shares.of_server(cloud, server),
        "start_order": server_properties.number(server["metadata"], server_properties.START_ORDER),
        "start_delay": server_properties.number(server["metadata"], server_properties.START_DELAY),
        "security_groups": sorted({one["name"] for one in server.get("security_groups", [])}),
        "key": server["key_name"],
        "expires_at": times.of(server["metadata"]),
    }


def warn_of_smaller_root(cloud: Cloud, server_id: str, flavor_id: str) -> None:
    """Warn if the root volume of a server, which is its first volume, is smaller than the flavor's disk."""
    size_gb = cloud.get("compute", f"/flavors/{flavor_id}")["flavor"]["disk"]
    for root in collect(cloud, server_id)["volumes"][:1]:
        if (root["size"] or size_gb) < size_gb:
            terminal.complain(
                f"warning: the root disk is a volume, and still has {root['size']} GiB: run "
                f"`nova0 volume extend {root['id']} {size_gb}`, and then restart the server"
            )


def lan_name(cloud: Cloud, server_id: str, *, waits: bool = False) -> str | None:
    """Return the server's mDNS name. With `waits`, give the hosts a few seconds to verify that it is unused."""
    deadline = time.monotonic() + NAME_WAIT_S * waits
    with suppress(Failure):  # The server's cell is unreachable, or the controller has an earlier release.
        while (found := cloud.get("nova0", f"/servers/{server_id}/lan"))["is_pending"] and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL_S)
        return found["name"] and str(found["name"])
    return None


def _image_name(cloud: Cloud, image_id: str) -> str:
    with suppress(NotFound):
        return str(cloud.get("image", f"/images/{image_id}")["name"] or image_id)
    return image_id


def _mount_paths(cloud: Cloud, server: dict[str, Any]) -> dict[str, str | None]:
    """Return the path that was chosen for each volume of a container."""
    if not server["os-extended-volumes:volumes_attached"]:
        return {}
    attachments = cloud.get("compute", f"/servers/{server['id']}/os-volume_attachments")["volumeAttachments"]
    return {one["volumeId"]: one.get(server_properties.MOUNT_PATH) for one in attachments}


def _volume(cloud: Cloud, cell: str | None, volume_id: str) -> dict[str, Any]:
    """Return a volume. Only its ID is known if its cell is unreachable, or if it is in a cell below that one."""
    try:
        volume = (cloud.in_region(cell) if cell else cloud).get("block-storage", f"/volumes/{volume_id}")["volume"]
    except Failure:
        if not cell:
            raise
        volume = {"id": volume_id, "name": None, "size": None}
    return {key: volume[key] for key in ("id", "name", "size")}
