"""Finds, creates and removes the load balancers of a host."""

from __future__ import annotations

from pathlib import Path

from nova0.host.balancers.driver import Balancer, SimulatedBalancer
from nova0.host.features import slots
from nova0.host.network.host_networks import HostNetworks


def running_ids(networks: HostNetworks | None) -> list[str]:
    """Return the load balancers that an earlier run has left on this host."""
    return list(slots.owned_by(networks.directory)) if networks else []


def create(balancer_id: str, networks: HostNetworks | None) -> Balancer:
    """Return a new or adopted load balancer. Without real networks, it is simulated."""
    if networks is None:
        return SimulatedBalancer()
    from nova0.host.balancers.linux import LinuxBalancer

    return LinuxBalancer(balancer_id, networks, slots.owned_by(networks.directory).get(balancer_id))


def remove_all(state_dir: Path) -> list[str]:
    found = slots.owned_by(state_dir / "networks")
    for slot in found.values():
        slot.release()
    return [f"load balancer {balancer_id}" for balancer_id in found]
