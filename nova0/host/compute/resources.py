"""What this host says it can hold: the driver's measure, less what the machine keeps, with its addresses."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.compute.host_metrics import HostMetrics
from nova0.host.disk.shared_storage import SharedStorage
from nova0.host.guests import lease  # noqa: F401  (it declares what is read here)
from nova0.host.network.firewall import endpoints
from nova0.host.virt import capabilities
from nova0.host.virt.driver import Driver
from nova0.mesh.errors import BadArguments
from nova0.objects.errors import DriverError
from nova0.objects.fields import one_line
from nova0.objects.host import (
    DEFAULT_PHYSICAL_NETWORK,
    MOST,
    MOST_NOTES,
    MOST_TROUBLES,
    SERVICE_VERSION,
    Carries,
    Exits,
    HostState,
    Trouble,
    UnderlayEnd,
    lacking,
)
from nova0.objects.volume import Pool
from nova0.rpcapi.conductor import ConductorAPI

LOG = logging.getLogger(__name__)

declare(
    [
        cfg.IntOpt("reserved_host_memory_mb", default=512, min=0, help="Memory reserved for the host, in MiB."),
        cfg.IntOpt("reserved_host_disk_mb", default=0, min=0, help="Disk space reserved for the host, in MiB."),
        cfg.IntOpt("reserved_host_cpus", default=0, min=0, help="Number of CPUs reserved for the host."),
        cfg.FloatOpt(
            "cpu_allocation_ratio", min=0, help="CPU overcommit ratio of this host. Default: the controller's value."
        ),
        cfg.FloatOpt(
            "ram_allocation_ratio", min=0, help="Memory overcommit ratio of this host. Default: the controller's value."
        ),
        cfg.FloatOpt(
            "disk_allocation_ratio", min=0, help="Disk overcommit ratio of this host. Default: the controller's value."
        ),
        cfg.ListOpt("traits", default=[], help="Traits of this machine that flavors may require, e.g. CUSTOM_SSD."),
        cfg.ListOpt(
            "custom_resources",
            default=[],
            help="Custom resource classes and their amounts, e.g. CUSTOM_GPU:2. CUSTOM_PCI_ALIAS counts a PCI alias "
            "without attaching devices; the [pci] options attach them.",
        ),
    ]
)
declare(
    [
        cfg.BoolOpt(
            "live_migration_permit_post_copy",
            default=False,
            help="Use post-copy instead of pausing the guest when a live migration is forced to complete. Both hosts "
            "must enable this. If their connection or an agent fails during post-copy, the guest loses its memory and "
            "reboots.",
        ),
    ],
    group="libvirt",
)


def custom_resources() -> dict[str, int]:
    """Class -> how many. Raises ValueError naming the entry that can't be read."""
    found = {}
    for entry in CONF.custom_resources:
        name, _, number = entry.partition(":")
        if not name.startswith("CUSTOM_") or not number.strip().isdecimal():
            raise ValueError(f"custom_resources: {entry!r} is not CUSTOM_NAME:NUMBER")
        found[name.strip()] = int(number)
    return found


class Resources:
    """`notes` are the driver's words for people, `troubles` what needs a person now; both are sent along."""

    def __init__(
        self,
        driver: Driver,
        conductor: Callable[[], ConductorAPI],
        *,
        address: str = "",
        tunnel_address: str = "",
        guest_nat: str = "internet",
        notes: list[str] | None = None,
        shared: SharedStorage | None = None,
        load: HostMetrics | None = None,
        troubles: Callable[[], list[Trouble]] = list,
        need_fencing: Callable[[], int] = int,
        ranges: Callable[[], list[str]] = list,
        underlay: Callable[[], UnderlayEnd | None] = lambda: None,
        carries: Callable[[], Carries] = Carries,
        pools: Callable[[], tuple[Pool, ...]] = tuple,
        ipv6_addresses: Callable[[], list[str]] = list,
        templates_mb: Callable[[], int] = int,
        ipv4_addresses: Callable[[], list[str]] = list,
        feature_state: Callable[[], dict[str, Any]] = dict,
        exits: Callable[[], dict[str, Exits]] = dict,
    ) -> None:
        self._ipv4_addresses, self._feature_state, self._exits = ipv4_addresses, feature_state, exits
        self._ipv6_addresses, self._templates_mb = ipv6_addresses, templates_mb
        self._ranges, self._underlay, self._carries, self._pools = ranges, underlay, carries, pools
        self._driver, self._conductor, self._guest_nat = driver, conductor, guest_nat
        self._address, self._tunnel_address, self._notes = address, tunnel_address, notes or []
        self._load, self._troubles = load or HostMetrics(), troubles
        self._shared, self._need_fencing, self._run_id = shared, need_fencing, secrets.token_hex(8)
        self._measured: HostState | None = None
        self._refused = ""  # why the last report was not taken

    def state(self) -> HostState:
        """Measured now; while the hypervisor does not answer, as it was. Raises DriverError where it never did."""
        try:
            measured = self._measured = self._driver.host_state()
        except DriverError:
            if self._measured is None:
                raise
            measured = self._measured
        if self._shared and self._shared.id:
            measured = msgspec.structs.replace(measured, shared_storage=self._shared.id)
            with suppress(DriverError):  # it is among its troubles
                total, free = self._shared.usage()
                if not self._driver.simulated:
                    measured = msgspec.structs.replace(measured, disk_gb=total >> 30, disk_free_gb=free >> 30)
        # A driver whose guests run on other machines reports the physical networks of those machines.
        carries = measured.carries if measured.carries.physical_networks else self._carries()
        drivers = tuple(capabilities.of(type(part)) for part in self._driver.parts())
        may_use_vlans = carries.physical_networks.keys() - {DEFAULT_PHYSICAL_NETWORK}
        lacks = [lacking(measured.host, one) for one in carries.kernel_lacks if one != "vlan" or may_use_vlans]
        reserved_disk_mb = CONF.reserved_host_disk_mb + self._templates_mb()
        return msgspec.structs.replace(
            measured,
            carries=carries,
            pools=self._pools(),
            service_version=SERVICE_VERSION,
            run_id=self._run_id,
            guest_nat=self._guest_nat,
            guest_allowed_endpoints=endpoints.allowed()[:MOST],
            auto_evacuate=CONF.auto_evacuate,
            need_fencing=self._need_fencing(),
            permits_post_copy=CONF.libvirt.live_migration_permit_post_copy,
            address=measured.address or self._address,
            tunnel_address=measured.tunnel_address or self._tunnel_address,
            ranges=measured.ranges or self._ranges()[:MOST],
            ipv4_addresses=self._ipv4_addresses()[:MOST],
            ipv6_addresses=self._ipv6_addresses()[:MOST],
            underlay=self._underlay(),
            reserved_memory_mb=measured.reserved_memory_mb or CONF.reserved_host_memory_mb,
            reserved_disk_gb=measured.reserved_disk_gb or -(-reserved_disk_mb // 1024),
            reserved_vcpus=measured.reserved_vcpus or CONF.reserved_host_cpus,
            cpu_allocation_ratio=CONF.cpu_allocation_ratio,
            ram_allocation_ratio=CONF.ram_allocation_ratio,
            disk_allocation_ratio=CONF.disk_allocation_ratio,
            drivers=drivers,
            traits=sorted({*measured.traits, *CONF.traits}.union(*(one.traits() for one in drivers))),
            resources={**measured.resources, **custom_resources()},
            metrics={**self._load.metrics(), **measured.metrics},
            notes=list(dict.fromkeys(one_line(note) for note in (*self._notes, *measured.notes, *lacks)))[:MOST_NOTES],
            troubles=self._troubles()[:MOST_TROUBLES],
            exits=self._exits(),
            **self._feature_state(),
        )

    def report(self) -> None:
        """Raises the mesh's errors when the controller does not answer. A report that it refuses is
        logged, once: guests here go on, and what the store knew before counts."""
        state = self.state()
        try:
            self._conductor().report(state)
        except BadArguments as error:
            if error.message != self._refused:
                LOG.error(
                    "%s: the controller rejected this host's report (%s) and uses the previous report until this is "
                    "fixed",
                    *(state.host, error.message),
                )
            self._refused = error.message
        else:
            self._refused = ""
