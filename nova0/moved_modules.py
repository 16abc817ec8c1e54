"""Keeps the former import paths of moved modules working. Each use issues a DeprecatedNameWarning.

Every process imports this module, so it loads its dependencies only when a former path is used.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

# The entry of a package also covers the modules in it. Both names are relative to `nova0`.
MOVED = {
    "atomic_file": "system.atomic_file",
    "cli.backups.boot_test": "processes.backups.boot_test",
    "cli.backups.client": "processes.backups.client",
    "cli.backups.copies": "processes.backups.copies",
    "cli.backups.disk_files": "processes.backups.disk_files",
    "cli.backups.exporting": "processes.backups.exporting",
    "cli.backups.formats": "repository.formats",
    "cli.backups.maintenance": "repository.maintenance",
    "cli.backups.manifest": "repository.manifest",
    "cli.backups.plan_test": "processes.backups.plan_test",
    "cli.backups.recovery_key": "repository.recovery_key",
    "cli.backups.repository": "repository.repository",
    "cli.backups.restore_space": "processes.backups.restore_space",
    "cli.backups.restoring": "processes.backups.restoring",
    "cli.backups.retention": "repository.retention",
    "cli.backups.s3_storage": "repository.s3_storage",
    "cli.backups.saving": "processes.backups.saving",
    "cli.backups.staging_area": "processes.backups.staging_area",
    "cli.backups.storage": "repository.storage",
    "cli.cloud.free_range": "system.free_range",
    "cli.machine.outside": "system.outside",
    "cli.servers.distributions": "controller.image.distributions",
    "cli.store.access": "controller.db.access",
    "clock": "system.clock",
    "controller.api.balancer": "controller.balancer.api.v2",
    "controller.api.compute.long_poll": "controller.db.changes.long_poll",
    "controller.api.dns": "controller.dns.api.v2",
    "controller.api.identity.access": "controller.identity.access",
    "controller.api.identity.attributes": "controller.identity.attributes",
    "controller.api.identity.rows": "controller.identity.rows",
    "controller.api.image.fields": "controller.image.fields",
    "controller.api.keywords": "controller.formats.keywords",
    "controller.api.network.limits": "controller.network.quotas",
    "controller.api.network.port_checks": "controller.network.service.port_checks",
    "controller.api.network.port_extras": "controller.network.extensions.port_extras",
    "controller.api.times": "controller.formats.times",
    "controller.api.validation": "controller.formats.validation",
    "controller.api.versions.balancer": "controller.balancer.api.versions",
    "controller.api.versions.dns": "controller.dns.api.versions",
    "controller.backup_plans": "controller.compute.backup_plans",
    "controller.changes": "controller.db.changes",
    "controller.compute.block_devices": "controller.servers.block_devices",
    "controller.compute.boot_image": "controller.image.boot_image",
    "controller.compute.driver_support": "controller.servers.driver_support",
    "controller.compute.expiry.times": "controller.auth.expiry",
    "controller.compute.instances": "controller.servers.instances",
    "controller.compute.long_poll": "controller.db.changes.long_poll",
    "controller.compute.operations.cell_boot": "controller.cells.operations.cell_boot",
    "controller.compute.operations.cell_move": "controller.cells.operations.cell_move",
    "controller.compute.operations.cell_snapshot": "controller.cells.operations.cell_snapshot",
    "controller.compute.operations.image_upload": "controller.image.operations.image_upload",
    "controller.compute.preconditions": "controller.servers.preconditions",
    "controller.compute.server_actions": "controller.servers.server_actions",
    "controller.conductor.departure": "controller.compute.hosts.departure",
    "controller.conductor.instance_view": "controller.compute.instance_view",
    "controller.conductor.removals": "controller.compute.hosts.removals",
    "controller.conductor.reports": "controller.compute.hosts.reports",
    "controller.conductor.start_permission": "controller.compute.start_permission",
    "controller.consoles": "controller.compute.consoles",
    "controller.db.transfer.archive": "controller.recovery.archive",
    "controller.discovery": "system.plugins",
    "controller.expiry": "controller.compute.expiry",
    "controller.exposure.exposed_ports": "controller.network.exposure",
    "controller.flavors.extra_specs": "controller.compute.extra_specs",
    "controller.flavors.flavors": "controller.compute.flavors",
    "controller.hosts.auto_evacuation": "controller.compute.hosts.auto_evacuation",
    "controller.hosts.balancers": "controller.balancer.takeover",
    "controller.hosts.compute_services": "controller.compute.hosts.compute_services",
    "controller.hosts.debts": "controller.hosts.deferred_calls",
    "controller.hosts.doctor": "controller.compute.hosts.doctor",
    "controller.hosts.migrations": "controller.compute.migrations",
    "controller.identity.assignments": "controller.auth.assignments",
    "controller.identity.attempts": "controller.auth.attempts",
    "controller.identity.catalog_ids": "controller.specs.catalog_ids",
    "controller.identity.policy": "controller.auth.policy",
    "controller.identity.tokens": "controller.auth.tokens",
    "controller.network.balancer_ports": "controller.balancer.ports",
    "controller.network.making": "controller.network.allocation",
    "controller.network.physical.needs": "controller.scheduler.network_needs",
    "controller.network.routing.own_ports": "controller.network.routing.router_ports",
    "controller.network.routing.reach": "controller.network.routing.reachability",
    "controller.network.routing.tending": "controller.network.routing.reconcile",
    "controller.network.service.tunnels": "controller.compute.service.tunnels",
    "controller.notifications.usage": "controller.compute.usage_audit",
    "controller.notifications.volumes": "controller.volume.notifications",
    "controller.operations": "controller.compute.operations",
    "controller.placement.inventory": "controller.scheduler.hosts.inventory",
    "controller.placement.tables": "controller.db.placement_tables",
    "controller.recovery.kept_copies": "controller.compute.hosts.kept_copies",
    "controller.recovery.lost_objects": "controller.s3.lost_objects",
    "controller.recovery.staging": "controller.data_files.staging",
    "controller.routing": "controller.network.routing",
    "controller.server_metrics.samples": "controller.compute.metrics",
    "controller.testing.gate": "controller.api.fault_injection",
    "controller.timeouts": "controller.compute.timeouts",
    "controller.turns": "system.cooperative",
    "controller.volume.types.qos": "controller.volume.qos",
    "controller.wireguard": "controller.network.wireguard",
    "controller.workflows.base": "controller.conductor.workflow",
    "controller.workflows.import_image": "controller.image.operations.import_image",
    "crashpoints": "system.crashpoints",
    "host.exposure.exposure": "host.exposure.feature",
    "host.exposure.lan_names": "host.lan_names.feature",
    "host.exposure.mdns": "host.lan_names.mdns",
    "host.guests.balancers": "host.balancers.feature",
    "host.guests.dns_zones": "host.dns.feature",
    "host.network.balancers": "host.balancers",
    "host.network.balancers.slots": "host.features.slots",
    "host.network.dns": "host.dns",
    "host.network.dns.resolvers": "host.network.zone_resolvers",
    "memfd": "system.memfd",
    "native": "system.threads",
    "places": "system.paths",
    "programs": "system.programs",
    "replica.backup_directory": "repository.directory",
    "system_packages": "system.packages",
    "user_text": "system.user_text",
}
DISSOLVED_PACKAGES = ("controller.exposure", "controller.flavors", "controller.server_metrics")


class Finder:
    """An import hook that resolves a former path to the same module object as the current path."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        root, _, relative = name.partition(".")
        if root != "nova0":
            return None
        if relative in DISSOLVED_PACKAGES:
            return ModuleSpec(name, None, is_package=True)
        package, _, module = relative.rpartition(".")
        current = MOVED.get(relative) or (package in MOVED and f"{MOVED[package]}.{module}")
        return ModuleSpec(name, self, loader_state=f"nova0.{current}") if current else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        from nova0.deprecation import warn

        assert module.__spec__ is not None
        forward_to(module.__name__, module.__spec__.loader_state)
        warn(module.__name__, module.__spec__.loader_state)


def forward_to(former: str, current: str) -> None:
    """Replace a module that is being imported with another one."""
    sys.modules[former] = import_module(current)


def forward_names(package: str, module: str) -> None:
    """Let a package resolve the names that its `__init__.py` defined before they moved to one of its modules."""

    def resolve(name: str) -> object:
        from importlib.util import find_spec

        from nova0.deprecation import warn

        if name.startswith("_") or find_spec(f"{package}.{name}"):
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        found = getattr(import_module(f"{package}.{module}"), name)
        warn(f"{package}.{name}", f"{package}.{module}.{name}")
        return found

    vars(sys.modules[package])["__getattr__"] = resolve
