"""One host put together: driver, networks, image cache, records, metadata service, and who keeps them true.

The only module that knows all parts; it has no steps of its own.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, TypeVar

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.backup.captures import Captures
from nova0.host.compute.power_watch import PowerWatch
from nova0.host.compute.resources import Resources
from nova0.host.compute.self_fence import SelfFencing
from nova0.host.compute.upkeep import Upkeep
from nova0.host.consoles.sessions import Sessions
from nova0.host.disk import ownership
from nova0.host.features import specs
from nova0.host.features.feature import Feature, HostContext
from nova0.host.guests.fences import Fences
from nova0.host.guests.guests import Guests
from nova0.host.guests.local_volumes import monitor_of
from nova0.host.guests.networks import Networks, fetch_routers, fetch_views
from nova0.host.guests.records import Records
from nova0.host.image.cache import ImageCache, configured_directory
from nova0.host.metadata import vendor_data
from nova0.host.metadata.profiles import Profiles
from nova0.host.metadata.server import MetadataServer
from nova0.host.network.compat import metadata_port
from nova0.host.network.network_driver import NetworkDriver
from nova0.host.network.none import NoopNetworkDriver
from nova0.host.network.physical import segments
from nova0.host.network.wireguard import underlay
from nova0.host.operations import instant
from nova0.host.operations.adopt import Adoption
from nova0.host.operations.running import keep_posted_password
from nova0.host.virt import capabilities
from nova0.host.virt.driver_loader import load_driver
from nova0.host.volumes import records as volume_records
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.backends import backends
from nova0.host.volumes.connectors import Connectors
from nova0.host.volumes.credentials import Credentials
from nova0.host.volumes.driver import Machine
from nova0.host.volumes.volumes import Volumes
from nova0.mesh.bus import Bus, Member, Status, is_up
from nova0.mesh.errors import Busy, CallTimeout, OutcomeUnknown, Unreachable
from nova0.mesh.surface import Role, Surface
from nova0.objects.capabilities import MOUNT, NO_VOLUMES
from nova0.objects.errors import ControllerUnavailable, DriverError, NetworkError
from nova0.objects.host import Trouble
from nova0.rpcapi.conductor import ConductorAPI
from nova0.rpcapi.images import ImagesAPI

LOG = logging.getLogger(__name__)
F = TypeVar("F", bound=Feature)
AGENTS = ("compute", "network", "volume")  # entry points of the group nova0.agents this machine answers with

declare(
    [
        cfg.IntOpt("max_concurrent_builds", default=10, min=1, help="Maximum concurrent server builds per host."),
        cfg.StrOpt(
            "network_driver",
            default="auto",
            deprecated_opts=[cfg.DeprecatedOpt("network_carrier", group="DEFAULT")],
            help="Network driver. linux: create bridges, DHCP and tunnels; none: create no devices; auto: follow the "
            "virt driver (none for fake).",
        ),
        cfg.ListOpt(
            "physical_networks",
            default=[],
            help="Physical networks available to provider networks on this host, each as NAME:INTERFACE, e.g. "
            "lab:eth0. The interface is a NIC or a bridge. For a flat network, the NIC's addresses are moved to a "
            "bridge. By default, the interface with the host's address is offered as lan, if it can be bridged safely.",
        ),
        cfg.StrOpt(
            "guest_nat",
            default="internet",
            choices=["all", "internet", "none"],
            help="Destinations outside their network that servers can reach through source NAT on this host. internet: "
            "everything except the cluster's machines; all: those machines too; none: nothing. This host itself is "
            "reachable only at guest_allowed_endpoints.",
        ),
    ]
)


@dataclass(frozen=True, kw_only=True)
class Settings:
    """What differs between machines. `address`: where peers reach it; `tunnel_address`: its VXLAN end, ""
    for no tunnels. An empty text or None means the option of that name decides."""

    cluster_id: str
    state_dir: Path
    address: str = ""
    tunnel_address: str = ""
    compute_driver: str = ""
    network_driver: str = ""
    image_cache_dir: Path | None = None
    volume_backends: tuple[str, ...] | None = None


class ComputeHost:
    """`open` raises DriverError or NetworkError naming the remedy where this host can't work; then `bus`
    is offered `agents()` and started; `close` leaves guests and networks running."""

    def __init__(self, bus: Bus, settings: Settings) -> None:
        self.bus, self.settings, self.host = bus, settings, bus.host
        self.notes: list[str] = []
        self._underlay: underlay.Underlay | None = None
        if CONF.encrypt_underlay and settings.tunnel_address:
            where = (settings.state_dir, settings.tunnel_address, CONF.underlay_port)
            self._underlay = underlay.Underlay(self.host, settings.cluster_id, *where, evicted=bus.evicted_hosts)
            self.settings = replace(settings, tunnel_address=underlay.tunnel_address(settings.cluster_id, self.host))

    def open(self) -> list[str]:
        """Measure and open everything; returns notes for people. Comparison with the store begins when a
        controller answers."""
        s = self.settings
        vendor_data.configured()  # a file that can't be used is told now, not to a guest
        try:
            self._open_files()
        except OSError as error:
            raise DriverError(
                f"{self.host}: cannot use the state directory: {error}: fix its permissions or set state_path"
            ) from error
        self.driver, self.notes = load_driver(
            s.compute_driver or CONF.compute_driver,
            *(self.host, s.cluster_id, s.state_dir),
            address=s.address,
            tunnel_address=s.tunnel_address,
        )
        self._open_guests_files()
        instant.recover(self.driver)
        self._open_volumes()
        network_driver = self._network_driver()
        metadata = None if network_driver.is_simulated else self._metadata_server()
        self.networks = Networks(
            self.host,
            network_driver,
            fetch=lambda: fetch_views(self.conductor()),
            in_use=lambda: self.guests.networks_in_use().union(*(one.network_ids() for one in self.features)),
            metadata=metadata,
            fetch_routers=lambda: fetch_routers(self.conductor()),
            conductor=self.conductor,
            store_mismatch=self.bus.store_mismatch,
            tasks=self.bus.tasks,
        )
        self.guests = Guests(
            host=self.host,
            state_dir=s.state_dir,
            driver=self.driver,
            networks=self.networks,
            images=self.images,
            records=self.records,
            conductor=self.conductor,
            connectors=self.connectors,
            builds_at_once=CONF.max_concurrent_builds,
            store_mismatch=self.bus.store_mismatch,
            is_up=partial(is_up, self.bus),
        )
        context = HostContext(
            bus=self.bus, guests=self.guests, volumes=self.volumes, state_dir=s.state_dir, address=s.address
        )
        self.features: list[Feature] = [specs.resolve(spec.feature)(spec, context) for spec in specs.specs()]
        self.guests.unassigned.open()
        self.captures = Captures(self.host, self.guests.transfers, self.driver.owner())
        self.captures.open()
        try:
            self.guests.shared.open()
        except OSError as error:
            raise DriverError(f"{self.host}: shared_storage_path: {error}: root must be able to write there") from error
        self.guests.lease.open()
        self.guests.failures.open()
        self.guests.halted.open()
        self.fences = Fences(self.bus, self.records)
        self.fences.open()
        self.self_fence = SelfFencing(self.guests, self.bus, lambda: self.adoption.adopt_soon())
        self.consoles = Sessions(self.bus, self.driver, s.state_dir, self.guests.lend_disks)
        self.resources = Resources(
            self.driver,
            self.conductor,
            address=s.address,
            tunnel_address=s.tunnel_address,
            guest_nat=CONF.guest_nat,
            notes=self.notes,
            ranges=network_driver.ranges,
            ipv4_addresses=network_driver.ipv4_addresses,
            ipv6_addresses=network_driver.ipv6_addresses,
            underlay=lambda: network_driver.underlay.end if network_driver.underlay else None,
            carries=network_driver.carries,
            feature_state=self._feature_state,
            pools=self.volumes.pools,
            templates_mb=lambda: instant.disk_usage_mb(self.driver),
            shared=self.guests.shared,
            troubles=self._troubles,
            exits=self.guests.failures.reported,
            need_fencing=self.self_fence.need_fencing,
        )
        self.driver.on_capacity = lambda: self.tell(self.resources.report)
        self.upkeep = Upkeep(self.guests, lambda: self.tell(self.resources.report), self.bus.tasks, self._watched_state)
        self.networks.open()
        for feature in self.features:
            feature.open()
        blocked = network_driver.check_firewall()
        self.power = PowerWatch(self.guests, self.bus.tasks)
        self.power.open()
        self.adoption = Adoption(self.guests, self.fences, self.resources.report, self.bus.tasks)
        self.adoption.open()
        self.upkeep.open()
        self.self_fence.open()
        self.bus.on_member(self._member_changed)
        self.adoption.adopt_soon()
        # The firewall is not added to self.notes, which stay in the host's reports after it has been fixed.
        return [*self.notes, *(f"warning: {one.what}: {one.remedy}" for one in blocked)]

    def agents(self) -> list[Surface]:
        """The agents to offer, as installed (entry points `nova0.agents`): a wheel may replace them."""
        found = _installed()
        if missing := sorted(set(AGENTS) - set(found)):
            raise DriverError(
                f"{self.host}: the {missing[0]} agent is missing because nova0 was installed as an earlier version: "
                "install it again with pip (in a checkout: pip install --no-deps -e .)"
            )
        return [found[name](self) for name in AGENTS]

    def close(self) -> None:
        """End what only serves this process; guests, networks and records stay."""
        self.captures.close()
        self.consoles.close()
        for feature in self.features:
            feature.close()
        self.self_fence.close()
        self.upkeep.close()
        self.adoption.close()
        self.power.close()
        self.guests.close()
        self.connectors.close()
        self.volumes.close()
        self.volumes.machine.direct_disks.close()
        self.networks.close()
        self.driver.close()

    def feature(self, kind: type[F]) -> F:
        return next(one for one in self.features if isinstance(one, kind))

    def conductor(self) -> ConductorAPI:
        return self.bus.stub(ConductorAPI)

    def tell(self, action: Callable[[], None]) -> None:
        """Run what reports something to the controller. While it is away nothing need be reported: adoption reports
        everything when it is back."""
        try:
            action()
        except (Unreachable, CallTimeout, OutcomeUnknown, Busy, ControllerUnavailable) as error:
            LOG.debug("%s: not reported: %s", self.host, error)

    def _open_files(self) -> None:
        s = self.settings
        s.state_dir.mkdir(parents=True, exist_ok=True)
        self.records = Records(self.host, s.state_dir)
        self.records.open()
        cache = s.image_cache_dir or configured_directory(s.state_dir)
        self.images = ImageCache(self.bus, cache, lambda: self.bus.stub(ImagesAPI))

    def _open_guests_files(self) -> None:
        """Folders that are the hypervisor's user's alone; what an earlier version made wider is narrowed."""
        s, owner = self.settings, self.driver.owner()
        try:
            ownership.passage(s.state_dir / "images")
            self.images.open(owner, self.driver.formats)
            ownership.passage(s.state_dir / "instances")
            for folder in (s.state_dir / "instances").iterdir():
                if folder.is_dir() and not folder.is_symlink():
                    owner.everything(folder)
        except OSError as error:
            raise DriverError(
                f"{self.host}: cannot access the guests' files: {error}: fix the permissions of {s.state_dir}"
            ) from error

    def _open_volumes(self) -> None:
        s, owner = self.settings, self.driver.owner()
        credentials = Credentials(self.bus, s.state_dir, owner)
        machine = Machine(
            host=self.host, address=s.address, state_dir=s.state_dir, owner=owner, credentials=credentials
        )
        machine.direct_disks.open(s.state_dir, partial(monitor_of, self.driver, self.records))
        entries = CONF.volume_backends if s.volume_backends is None else s.volume_backends
        if list(entries) == ["auto"] and not self._wants_default_pool():
            entries = []
        drivers = [one.driver(machine) for one in backends(self.host, entries, self.driver.simulated)]
        records = volume_records.Records(s.state_dir, lasting=any(one.name != "fake" for one in drivers))
        self.volumes = Volumes(
            machine,
            drivers,
            records,
            self.images.fetch,
            lambda: self.tell(self.resources.report),
            self.bus.tasks,
            convert_root=self.driver.create_root_volume,
        )
        self.volumes.open()
        self.connectors = Connectors(machine)
        self.connectors.open()

    def _wants_default_pool(self) -> bool:
        """Return False on a host whose guests take no volumes, so that it does not need QEMU's storage programs."""
        declared = capabilities.of(type(self.driver))
        takes_none = declared.vm_mode != "" and declared.volume_kind == NO_VOLUMES and not self.driver.simulated
        takes_none |= declared.volume_kind == MOUNT and not all(map(shutil.which, ("qemu-img", storage_daemon.PROGRAM)))
        return not takes_none or any((self.settings.state_dir / "volume-records").glob("*"))

    def _troubles(self) -> list[Trouble]:
        parts = (self.upkeep, self.self_fence, self.volumes)
        return [trouble for part in parts for trouble in part.troubles()] + [
            trouble for feature in self.features for trouble in feature.troubles()
        ]

    def _feature_state(self) -> dict[str, Any]:
        return {name: value for one in self.features for name, value in one.host_state().items()}

    def _watched_state(self) -> object:
        """Return the features' state and each pool's free GiB, which the controller learns only from reports."""
        return self._feature_state(), [pool.free_gb for pool in self.volumes.pools()]

    def _network_driver(self) -> NetworkDriver:
        s = self.settings
        wanted = s.network_driver or CONF.network_driver
        if wanted == "auto":
            wanted = self.driver.network_driver
        physical = segments.mapping(self.host, CONF.physical_networks)
        if wanted == "none":
            return NoopNetworkDriver(self.host, s.state_dir, self.driver.keeps_guests(), physical)
        if wanted != "linux":
            raise NetworkError(f"{self.host}: network_driver={wanted}: no such driver: use auto, linux or none")
        from nova0.host.network.linux import LinuxNetworkDriver

        return LinuxNetworkDriver(
            self.host,
            s.cluster_id,
            s.state_dir,
            s.tunnel_address,
            guest_nat=CONF.guest_nat,
            underlay=self._underlay,
            physical_networks=physical or segments.default_mapping(self.host, s.cluster_id, s.address),
        )

    def _metadata_server(self) -> MetadataServer:
        server = MetadataServer(
            self.host, lambda network, address: self.guests.instance_at(network, address), metadata_port()
        )
        server.keep_password = lambda uuid, encrypted: keep_posted_password(self.guests, uuid, encrypted)
        server.profiles = Profiles(self.bus)
        return server

    def _members(self) -> frozenset[str]:
        """Addresses of the cluster's machines as known here, also of those that are silent."""
        return frozenset(member.address.rpartition(":")[0] for member in self.bus.members())

    def _member_changed(self, member: Member, old: Status) -> None:
        """A controller that is back may have decided while we were not connected."""
        self.networks.shield(self._members)
        if Role.CONTROLLER in member.roles and member.status is Status.UP and old is not Status.UP:
            self.adoption.adopt_soon()
            self.self_fence.renew_soon()
            for feature in self.features:
                feature.controller_returned()


@cache
def _installed() -> dict[str, Callable[[ComputeHost], Surface]]:
    """The agents' classes by name. Reading every installed package's entry points takes tens of milliseconds."""
    return {point.name: point.load() for point in entry_points(group="nova0.agents") if point.name in AGENTS}
