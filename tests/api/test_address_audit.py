"""The audit of addresses is silent on what clients have made, and names each kind of damage."""

from __future__ import annotations

from contextlib import suppress

import pytest
from network_requests import V2, make_external, make_floating, make_inside, make_port, make_router, make_subnet

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.network.routing import audit


class Undone(Exception):
    """Ends the transaction."""


@pytest.fixture(scope="module", autouse=True)
def made(cloud, compute):
    """10.1.0.2 is a server's, .3 has the floating IP 198.51.100.3, and 198.51.100.4 forwards to .4."""
    demo, outside = cloud.demo, make_external(cloud.admin, "198.51.100.0/24")
    network, subnet = make_inside(demo, "10.1.0.0/24")
    make_router(demo, outside, subnet)
    compute.boot("audited", networks=[{"uuid": network["id"]}])
    make_floating(demo, outside, port_id=make_port(demo, network)["id"])
    inner = {"internal_port_id": make_port(demo, network)["id"], "internal_ip_address": "10.1.0.4"}
    forwarding = {"port_forwarding": inner | {"external_port": 22, "internal_port": 22}}
    assert demo.post(f"{V2}/floatingips/{make_floating(demo, outside)['id']}/port_forwardings", forwarding).ok
    make_subnet(demo, network, "fd00:1::/64", ip_version=6)
    make_port(demo, network, fixed_ips=[{"ip_address": "fd00:1::a"}, {"ip_address": "fd00:1::b"}])
    make_port(demo, make_inside(demo, "10.1.0.0/24")[0], fixed_ips=[{"ip_address": "10.1.0.2"}])  # no double
    assert demo.post("/nova0/v1/vpns", {"vpn": {"network_id": make_inside(demo, "10.2.0.0/24")[0]["id"]}}).ok


def found_after(cloud, damage):
    found = []

    def closure():
        DATABASE.execute_sql(damage)
        found.extend(audit.faults(DATABASE.rows))
        raise Undone

    with suppress(Undone):
        cloud.store.write(closure)
    return found


def test_what_clients_have_made_is_in_order(cloud):
    assert cloud.store.read(lambda: audit.faults(DATABASE.rows)) == []


@pytest.mark.parametrize(
    ("damage", "said"),
    [
        ("DELETE FROM port WHERE device_owner = 'network:router_gateway'", "leaked: 198.51.100.2 is allocated"),
        ("DELETE FROM port WHERE device_owner = 'network:router_gateway'", "not kept: gateway"),
        ("UPDATE instance SET deleted_at = 1", "leaked: 10.1.0.2 is allocated"),
        ("DELETE FROM floating_ip WHERE port_id IS NOT NULL", "leaked: 198.51.100.3 is allocated"),
        ("UPDATE router SET gateway_port_id = NULL", "leaked: 198.51.100.2 is allocated"),
        ("DELETE FROM vpn", "leaked: 10.2.0.2 is allocated"),
        ("DELETE FROM fixed_address WHERE ip_address = '10.2.0.2'", "not kept: port"),
        ("DELETE FROM router_interface", "leaked: 10.1.0.1 is allocated"),
        (
            "DELETE FROM fixed_address WHERE ip_address = '198.51.100.3'",
            "not kept: no port reserves floating IP 198.51.100.3",
        ),
        ("DELETE FROM fixed_address WHERE ip_address = '10.1.0.1'", "not kept: interface"),
        ("UPDATE floating_ip SET address = '198.51.100.3'", "doubled: floating IP 198.51.100.3 exists 2 times"),
        (
            "UPDATE floating_ip SET fixed_ip = '10.1.0.3', port_id = (SELECT MAX(port_id) FROM floating_ip)",
            "doubled: 10.1.0.3 of port",
        ),
        ("UPDATE fixed_address SET ip_address = 'fd00:1::A' WHERE ip_address = 'fd00:1::b'", "doubled: fd00:1::a on"),
        ("UPDATE fixed_address SET ip_address = '10.1.0.3' WHERE ip_address = 'fd00:1::b'", "doubled: 10.1.0.3 on"),
        ("DELETE FROM fixed_address WHERE ip_address = '10.1.0.3'", "astray: floating IP 198.51.100.3"),
        ("DELETE FROM fixed_address WHERE ip_address = '10.1.0.4'", "astray: port forwarding"),
        ("DELETE FROM subnet WHERE ip_version = 6", "astray: fd00:1::a of port"),
        ("UPDATE fixed_address SET ip_address = 'x' WHERE ip_address = 'fd00:1::b'", "astray: 'x' of port"),
    ],
)
def test_damage_is_named(cloud, damage, said):
    found = found_after(cloud, damage)
    assert any(line.startswith(said) for line in found), found
