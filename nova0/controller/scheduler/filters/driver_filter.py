"""Keeps the hosts that have a driver for the server's image, disks, networks and features."""

from __future__ import annotations

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request
from nova0.objects.capabilities import CONTAINER, EXTERNAL, MOUNT, NO_VOLUMES, mode_name, serving
from nova0.objects.nodes import CLASS_PREFIX
from nova0.objects.share import on_hosts

_NOT_ON_NODES = {"vlan": "VLAN networks (use a flat network)", "qos": "bandwidth limits"}
_OTHER_FLAVORS = (
    f"this flavor (a bare-metal flavor sets resources:{CLASS_PREFIX}NAME to 1, and resources:VCPU, "
    "resources:MEMORY_MB and resources:DISK_GB to 0)"
)


class DriverFilter(Filter):
    run_on_rebuild = True

    def key(self, request: Request) -> tuple[object, ...]:
        pinned_by = request.shares, request.volume_hosts
        return request.driver_needs, request.needs.kernel, pinned_by, request.metadata_options.has_profile

    def host_passes(self, host: HostView, request: Request) -> bool:
        return not self.lack(host, request)[1]

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        """Return the reason, ranking a host with the right kind of driver above one without."""
        if elsewhere := [one.name for one in on_hosts(request.shares) if one.host != host.host]:
            return 0, f"{host.host} does not have the share {elsewhere[0]}"
        if request.volume_hosts and host.host not in request.volume_hosts:
            return 0, f"{host.host} does not have the other containers of the server's volumes"
        if not host.state.drivers:  # Release 0.1.0 reports no capabilities.
            if request.shares_volumes:
                return 0, f"{host.host} needs an upgrade for shared volumes"
            if request.root_volume and request.driver_needs.vm_mode == CONTAINER:
                return 0, f"{host.host} needs an upgrade for containers with a root volume"
            if request.shares:
                return 0, f"{host.host} needs an upgrade for the share {request.shares[0].name}"
            return 0, f"{host.host} needs an upgrade to receive snapshots" if request.has_snapshots else ""
        needs = request.driver_needs
        if (driver := serving(host.state.drivers, needs.vm_mode)) is None:
            return 0, f"{host.host} does not run {mode_name(needs.vm_mode)}: add a driver to its compute_driver"
        missing = [one.label for one in needs.operations if one not in driver.operations]
        # A driver that is offered every image may not read it at all, so its host checks the format.
        if needs.disk_format and needs.disk_format not in driver.formats and driver.vm_mode:
            missing.append(f"{needs.disk_format} images (convert the image to {' or '.join(driver.formats)})")
        if needs.volumes and driver.volume_kind == NO_VOLUMES:
            missing.append("volumes")
        if not needs.disk_format and driver.volume_kind == MOUNT and not driver.boots_from_volumes:
            missing.append("a root disk on a volume (upgrade nova0 on that host)")
        if driver.port_kind == EXTERNAL and "vxlan" in request.needs.kernel:
            missing.append("tenant networks (use a provider network)")
        if driver.port_kind == EXTERNAL and request.metadata_options.has_profile:
            missing.append("instance profiles, which need the metadata service")
        if driver.whole_nodes:
            missing += [what for name, what in _NOT_ON_NODES.items() if name in request.needs.kernel]
            missing += [] if needs.whole_node else [_OTHER_FLAVORS]
        return 1 / (1 + len(missing)), f"{host.host}: {driver.refusal(', '.join(missing))}" if missing else ""
