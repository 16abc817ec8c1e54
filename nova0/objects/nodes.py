"""Bare-metal nodes: what an administrator enrols, and what an agent shows of them."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from nova0.objects.fields import Cidr4, Count, Ipv4, Line, Mac, Name, PathPart, Uuid, Word

CLASS_PREFIX = "CUSTOM_BAREMETAL_"
VIRTUAL_ONLY_PROPERTY = "nova0_virtual_only"  # An image with the value "true" has no drivers for physical machines.
NodeClass = Annotated[str, Meta(pattern=rf"\A{CLASS_PREFIX}[A-Z0-9_]+\Z", max_length=255)]
# The pattern excludes credentials, because the URL is shown and logged.
NodeUrl = Annotated[str, Meta(pattern=r"\Ahttps?://[A-Za-z0-9_.:\[\]-]+(/[A-Za-z0-9_.:~%/-]*)?\Z", max_length=1024)]


class NodeState(StrEnum):
    AVAILABLE = "available"
    DEPLOYING = "deploying"
    ACTIVE = "active"
    WIPING = "wiping"
    QUARANTINED = "quarantined"  # The wipe failed, so the disks may still hold a tenant's data.


class Enrolment(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the connection settings of a machine. They are stored only in the agent's state directory."""

    name: PathPart
    url: NodeUrl  # It names a Redfish system or an Ironic node.
    resource_class: NodeClass
    username: Name = ""
    password: Name = ""
    ca_file: Line = ""
    insecure: bool = False
    mac: Mac | None = None  # It selects the NIC on the provider network, if the machine has several.
    ramdisk_address: Cidr4 | None = None  # Without it, the deploy ramdisk uses DHCP.
    ramdisk_gateway: Ipv4 | None = None

    def __repr__(self) -> str:
        return f"Enrolment({self.name!r})"

    @property
    def verify(self) -> bool | str:
        """Return the TLS setting in the form that `requests` takes."""
        return self.ca_file or not self.insecure


class NodeInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A node as `nova0 node list` shows it. It contains no credentials."""

    name: PathPart
    url: NodeUrl
    resource_class: NodeClass
    mac: Mac
    cpus: Count
    memory_mb: Count
    state: Word
    powered_on: bool
    server: Uuid | None
    error: Line


def requested_class(resources: dict[str, int]) -> str:
    """Return the node class of a claim for custom resources, or "" unless the claim is for exactly one node."""
    wanted = {name: number for name, number in resources.items() if name.startswith(CLASS_PREFIX)}
    return next(iter(wanted)) if sum(wanted.values()) == 1 else ""
