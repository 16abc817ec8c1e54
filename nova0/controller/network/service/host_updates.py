"""Announces committed changes to the hosts."""

from __future__ import annotations

from nova0.controller.caller import Caller


def notify_hosts(caller: Caller, network_ids: list[str]) -> None:
    """Notify the hosts of these networks. Call it after the commit."""
    if network_ids:
        caller.services.guests.networks_changed(sorted(set(network_ids)))
