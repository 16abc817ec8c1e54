"""The option that lets guests reach single services, such as the API, on the cluster's machines."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Address

from oslo_config import cfg, types

from nova0.config import CONF, declare


class _Endpoint(types.String):
    def __call__(self, value: str) -> str:
        text, _, port = super().__call__(value).rpartition(":")
        with suppress(ValueError):
            address = IPv4Address(text)
            is_special = address.is_loopback or address.is_link_local or address.is_unspecified or address.is_multicast
            if not is_special and 0 < int(port) < 65536:
                return f"{address}:{int(port)}"
        raise ValueError(f"{value!r} is not the IPv4 address of a machine with a TCP port, such as 192.168.1.10:8774")


declare(
    [
        cfg.ListOpt(
            "guest_allowed_endpoints",
            item_type=_Endpoint(),
            default=[],
            help="TCP services of the cluster's machines, including this host, that the servers of all projects may "
            "reach through this host, each as IPV4_ADDRESS:PORT. Kubernetes needs the API's address here, on every "
            "host. With guest_nat = none, it applies only to servers behind a router.",
        )
    ]
)


def allowed() -> tuple[str, ...]:
    """Return the configured endpoints, each as ADDRESS:PORT."""
    return tuple(sorted(set(CONF.guest_allowed_endpoints)))
