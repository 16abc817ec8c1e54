"""Declares and validates the [vmware] options."""

from __future__ import annotations

import re

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.disk import shared_storage  # noqa: F401  (it declares shared_storage_path)
from nova0.objects.errors import DriverError
from nova0.objects.network.topology import Segment

_PORT_GROUP = re.compile(r"([A-Za-z0-9_.-]{1,64})(?:/([1-9][0-9]{0,3}))?:(.+)")

declare(
    [
        cfg.HostAddressOpt("host_ip", help="Host name or IP address of the vCenter server."),
        cfg.PortOpt("host_port", default=443, min=1, help="HTTPS port of the vCenter server."),
        cfg.StrOpt("host_username", help="User name with which the agent logs in to vCenter."),
        cfg.StrOpt("host_password", secret=True, help="Password of host_username."),
        cfg.StrOpt("ca_file", help="PEM file with the CA certificates of vCenter. Default: the system's certificates."),
        cfg.BoolOpt("insecure", default=False, help="Do not verify vCenter's certificate, unless ca_file is set."),
        cfg.StrOpt("cluster_name", help="Name of the vSphere cluster in which this agent runs servers."),
        cfg.StrOpt(
            "datastore_regex",
            help="Regular expression that matches the start of the names of the datastores to use. Default: all VMFS "
            "and NFS datastores of the cluster.",
        ),
        cfg.ListOpt(
            "port_groups",
            default=[],
            help="Port group of each provider network, as PHYSICAL_NETWORK:PORT_GROUP for a flat network or "
            "PHYSICAL_NETWORK/VLAN:PORT_GROUP for a VLAN network, e.g. lab:VM Network,lab/120:Production.",
        ),
        cfg.FloatOpt(
            "task_poll_interval", default=0.5, min=0.01, help="Maximum seconds between two polls of a vCenter task."
        ),
    ],
    group="vmware",
)


def check(host: str) -> None:
    """Raise DriverError if an option is missing, is invalid, or cannot be used with this driver."""
    for name in ("host_ip", "host_username", "host_password", "cluster_name"):
        if not CONF.vmware[name]:
            raise DriverError(f"{host}: the vmware driver needs [vmware] {name}: set it (docs/how-to/vmware.md)")
    if CONF.shared_storage_path:  # With it, the controller could fence this host and evacuate servers that still run.
        raise DriverError(f"{host}: the vmware driver keeps disks on datastores: unset shared_storage_path")
    try:
        re.compile(CONF.vmware.datastore_regex or "")
    except re.error as error:
        raise DriverError(f"{host}: [vmware] datastore_regex is invalid ({error}): correct it") from None
    port_groups(host)


def port_groups(host: str) -> dict[Segment, str]:
    """Return the name of the port group of each provider network. Raise DriverError for an invalid entry."""
    groups = {}
    for entry in CONF.vmware.port_groups:
        match = _PORT_GROUP.fullmatch(entry)
        segment = Segment(physical_network=match[1], vlan=int(match[2] or 0)) if match else None
        if not match or not segment or segment.vlan > 4094 or segment in groups:
            raise DriverError(
                f"{host}: [vmware] port_groups: {entry!r} is invalid or repeats a network: use NAME:PORT_GROUP or "
                "NAME/VLAN:PORT_GROUP"
            )
        groups[segment] = match[3].strip()
    return groups
