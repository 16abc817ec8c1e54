"""A server as its user asked for it."""

from __future__ import annotations

from typing import Any

from nova0.objects.fields import Free, HostName, Name, Short
from nova0.objects.instance import CpuLayout, GuestSpec


class ServerSpec(GuestSpec, frozen=True, kw_only=True, gc=False):
    """What was asked for: written when the server is made and by what changes it, as a rebuild or a resize.

    The API makes it of a request, the store keeps it as JSON in one column (`InstanceRow.spec`), the scheduler
    chooses a host by it (`scheduler.request.Request`). What a host needs of it, and no more, is in GuestSpec. An
    attribute needs a default: servers that are there have none. User data and passwords are not here, for they are
    erased before their server.
    """

    description: Free | None = None
    zone: Name | None = None
    forced_host: HostName | None = None  # an admin's zone:host, which skips the scheduler's filters
    wanted_host: HostName | None = None  # an admin's, too; the filters have their say
    hints: dict[str, Any] = {}  # the scheduler's
    requested_networks: list[dict[str, str]] | str | None = None  # [{"uuid" | "port", "fixed_ip"?, "tag"?}] | "none"
    security_groups: list[Short] = []  # names or ids
    block_devices: list[dict[str, Any]] = []  # block_device_mapping_v2 as normalised
    old_cpu_layout: CpuLayout | None = None  # Reverting the last resize or migration restores this.
    shelved: bool = False  # of a server whose root is a volume: any other has an image to show that
    root_device_name: Short = "/dev/vda"
    disk_config: Short = "MANUAL"  # or "AUTO"
    access_ip_v4: Short | None = None
    access_ip_v6: Short | None = None
    deletion_protected: bool = False  # Only a forced delete removes the server. EC2 sets this and the next field.
    delete_on_shutdown: bool = False  # The server is deleted when its guest powers off.

    def tags_by_position(self) -> dict[int, str]:
        """Device tags of its interfaces, by the position of the port."""
        asked = self.requested_networks if isinstance(self.requested_networks, list) else []
        return {position: one["tag"] for position, one in enumerate(asked) if one.get("tag")}
