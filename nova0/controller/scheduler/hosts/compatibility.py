"""Boxes that are not alike: the processor that all of them have, and to which a running guest can go."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Any

from nova0.objects.capabilities import Operation, serving, vm_mode
from nova0.objects.devices import CPU_LAYOUT
from nova0.objects.host import Hardware, HostState
from nova0.objects.instance import GuestCpu, GuestSpec, disk_on

Names = tuple[str, ...]


def family(host: HostState) -> tuple[str, str, str]:
    """Guests migrate only between hosts of one: the same hypervisor, architecture and, with KVM, maker."""
    return host.virt_type, host.arch, str(host.cpu_info.get("vendor", "")) if host.virt_type == "kvm" else ""


def baseline(host: HostState, hosts: Iterable[HostState]) -> GuestCpu | None:
    """The richest processor of that host's that all of its family have, too; None where there is none."""
    own = family(host)
    peers = (one.hardware for one in hosts if one.hardware.cpu_mode == "baseline" and family(one) == own)
    kinds = frozenset((one.cpu_models, one.cpu_features) for one in peers)
    return _common(host.hardware.cpu_models, host.hardware.cpu_features, kinds)


def gains(hosts: list[HostState]) -> list[tuple[list[HostState], list[str]]]:
    """For each kind of processor among them that lowers their baseline: its hosts, and the features it costs."""
    kinds: dict[tuple[str, ...], list[HostState]] = {}
    for host in hosts:
        kinds.setdefault(host.hardware.cpu_features, []).append(host)
    found = []
    for own, alike in kinds.items():
        others = [set(features) for features in kinds if features != own]
        if others and (gain := set.intersection(*others) - set(own)):
            found.append((alike, sorted(gain)))
    return found


def pinned(spec: GuestSpec, host: HostState, hosts: Iterable[HostState]) -> dict[str, Any]:
    """What is to be recorded with a server that boots on that host from a new disk. What it has stays, where that host
    can give it."""
    hardware, changes = host.hardware, dict[str, Any]()
    driver = serving(host.drivers, vm_mode(spec.image_properties))
    if driver and driver is not host.drivers[0]:  # The hardware and the storage are those of the host's first driver.
        hardware = Hardware()
    if (machine_type := hardware.machine_type_for(spec, spec.image_properties)) not in ("", spec.machine_type):
        changes["machine_type"] = machine_type
    if hardware.cpu_mode == "baseline" and (spec.cpu is None or hardware.lacks(spec.cpu)):
        changes["cpu"] = baseline(host, hosts)
    if hardware.emulated_cpu and spec.cpu is None and not spec.machine_type:  # The server has never booted.
        changes["cpu"] = hardware.emulated_cpu
    if not spec.machine_type and (devices := spec.devices.on_host(hardware.devices)) != spec.devices:
        changes["devices"] = devices
    storage = host.shared_storage if driver is None or Operation.SHARED_STORAGE in driver.operations else ""
    if (disk := disk_on(storage, spec.disk)) != spec.disk and not spec.root_volume:
        changes["disk"] = disk
    return changes


def refusal(spec: GuestSpec, source: HostState, target: HostState) -> str:
    """Why that server's guest can't go there while it runs; "" where it can. libvirt has the last word."""
    if family(source) != family(target):
        kinds = (" ".join(filter(None, family(one))) for one in (target, source))
        return f"{target.host} is {next(kinds)}, but {source.host} is {next(kinds)}"
    if target.hypervisor_version // 1000 < source.hypervisor_version // 1000:
        return f"{target.host} has {version(target)}, older than {version(source)} of {source.host}: upgrade it"
    machine_type = source.hardware.machine_type_for(spec, spec.image_properties)
    if machine_type and machine_type not in target.hardware.machine_types:
        return f"{target.host} does not support machine type {machine_type}"
    if spec.cpu_layout and CPU_LAYOUT in source.hardware.devices and CPU_LAYOUT not in target.hardware.devices:
        return f"{target.host} does not support the server's CPU topology or address width: upgrade nova0 there"
    if lacks := target.hardware.lacks(source.hardware.cpu_for(spec)):
        return f"{target.host} does not support {named(lacks)} for guest CPUs (cpu_mode {target.hardware.cpu_mode})"
    return ""


def version(host: HostState) -> str:
    return f"{host.hypervisor_type} {host.hypervisor_version // 1_000_000}.{host.hypervisor_version // 1000 % 1000}"


def named(things: list[str], most: int = 6) -> str:
    return ", ".join(things[:most]) + (f" and {len(things) - most} more" if len(things) > most else "")


@lru_cache(16)
def _common(models: Names, features: Names, others: frozenset[tuple[Names, Names]]) -> GuestCpu | None:
    """Kept, for each boot asks. Whatever others report, the model is one of `models`, which a guest can boot with."""
    alike = [(theirs, more) for theirs, more in others if not set(theirs).isdisjoint(models)]
    model = next((model for model in models if all(model in theirs for theirs, _ in alike)), None)
    common = set(features).intersection(*(more for _, more in alike))
    return None if model is None else GuestCpu(model=model, features=tuple(sorted(common)))
