"""Load balancers on several networks, behind floating IPs and on provider networks, and what they cannot reach."""

from __future__ import annotations

import os
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from nova0.host.balancers import inventory
from nova0.host.features import specs
from nova0.objects.network.routers import FloatingAddress
from nova0.objects.network.topology import METADATA, FixedIpv4
from tests.vm.balancers import OPEN, Balanced, a_listener, a_monitor, a_pool
from tests.vm.hosts import Switch
from tests.vm.test_provider_networks import Wired
from tests.vm.test_routers import FLOATING, WORLD, way_out
from tests.waiting import wait_until

pytestmark = pytest.mark.root


@pytest.fixture
def lab():
    with closing(Switch(f"n0lb{os.getpid()}")) as switch, closing(Wired(switch)) as made:
        yield made


def serve_both(lb, *members) -> None:
    pools = [a_pool(*members, protocol=protocol) for protocol in ("HTTP", "UDP")]
    lb.set(*pools, *map(a_listener, pools))


def answers(lb, **where) -> set[str]:
    return {*lb.names(2, **where), *lb.names(2, udp=True, **where)}


@pytest.mark.full
def test_a_floating_ip_serves_the_world_and_the_members(lab):
    front, back = lab.network(50), lab.network(51)
    guest = lab.boot(back, lab.hosts[1], 3, *OPEN)
    with closing(Balanced(lab, lab.world, front, back)) as lb:
        floating = FloatingAddress(address=FLOATING, fixed=lb.vip, host=lb.host.name)
        lab.router(front, back, gateway=way_out(*lab.hosts), floating=(floating,))
        lab.held_by(lb.host, FLOATING, way_out().address)
        serve_both(lb, *lb.backends(guest))
        for where in ({"address": FLOATING}, {"address": FLOATING, "place": guest}, {"place": guest}):
            assert answers(lb, **where) == {"a", "b"}, where


def test_it_does_not_route_between_its_networks_and_follows_their_changes(lab):
    front, back, host = lab.network(50), lab.network(51), lab.hosts[0]
    client, guest = lab.boot(front, host, 2, *OPEN), lab.boot(back, host, 3, *OPEN)
    with closing(Balanced(lab, client, front, back)) as lb:
        serve_both(lb, backend := lb.backends(guest, "a")[0])
        assert answers(lb) == {"a"}
        for network, port in zip((front, back), lb.ports, strict=True):  # Only the namespace's own rules remain.
            added = FixedIpv4(ip=f"{network.first}.20", prefix_length=24)
            network.ports[port.id] = host, replace(port, port_security=False, addresses=(*port.addresses, added))
            lab.apply(network)
        lb.set(*lb.view.pools, a_listener(lb.view.pools[1], backend.port), vips=(lb.vip, "192.168.50.20"))
        where = {"udp": True, "port": backend.port}
        assert lb.names(1, address="192.168.50.20", **where) == {"a": 1}
        client.run("ip", "route", "add", back.cidr, "via", lb.vip, check=True)
        guest.run("ip", "route", "add", front.cidr, "via", lb.ports[1].ip, check=True)
        backend.requests.clear()
        for attempt in ({"address": guest.port.ip}, {"address": guest.port.ip, "udp": False}, {"place": guest}):
            with pytest.raises(TimeoutError):
                lb.names(1, timeout_s=0.1, **where | attempt)
        assert backend.requests == []
        lb.set(port_ids=lb.view.port_ids[:1])
        assert lb.balancer.network_ids() == {front.id} and lb.ports[1].tap not in host.run("ip", "link")


@pytest.mark.parametrize("kind", ["provider", pytest.param("nat", marks=pytest.mark.full)])
def test_members_cannot_be_hosts_the_metadata_service_or_other_projects(lab, kind):
    own, other = lab.hosts
    for driver in lab.network_drivers.values():
        driver.guest_nat = "all"
    network = lab.flat() if kind == "provider" else lab.network(50)
    client, stranger = lab.boot(network, own, 2, *OPEN), lab.boot(lab.network(51), own, 3, *OPEN)
    lab.each(lambda driver: driver.shield(frozenset({other.address})))
    other.run("ip", "addr", "add", "10.77.0.99/32", "dev", "lo")
    metadata = lab.network_drivers[own].namespace(network.id).socket()
    with closing(Balanced(lab, client, network)) as lb, metadata:
        metadata.bind((METADATA, 80))
        metadata.listen()
        (allowed,) = lb.backends(lab.world, "w", WORLD)
        places = ((own, own.address), (other, other.address), (other, "10.77.0.99"), (stranger, stranger.port.ip))
        backends = [lb.backends(place, "x", address)[0] for place, address in places]
        lb.connect(address=METADATA).close()  # A guest reaches these.
        assert all(lb.get(address=one.address, port=one.port).seen for one in backends[1:3])
        members = [one.member() for one in backends]
        targets = [(METADATA, 80), ("127.0.0.1", 80), (lb.vip, 80), ("::ffff:a4d:c", backends[1].port)]
        for (address, port), spare in zip(targets, lb.backends(client, "1234"), strict=True):
            members.append(spare.member(address=address, protocol_port=port))
        web = a_pool(allowed, *members, monitor=a_monitor("TCP", timeout=1))
        datagrams = a_pool(*(replace(one, id=a_pool().id) for one in web.members), protocol="UDP")
        lb.set(web, datagrams, a_listener(web), a_listener(datagrams), host_addresses=("10.77.0.99",))
        for _ in datagrams.members:
            with lb.connect(udp=True) as flow:
                flow.send(b"hello")
        lb.wait_for_health({allowed: True} | dict.fromkeys(members, False))
        assert [{"line": "UDP"} in one.requests for one in (allowed, *backends)] == [True] + [False] * 4
        if kind == "provider":
            assert lb.names(1, place=other) == lb.names(1, place=lab.world) == {"w": 1}


@pytest.mark.full
def test_a_member_may_have_a_hosts_address_on_its_own_network(lab):
    network = lab.network(50, first="10.77.0")
    guest = lab.boot(network, lab.hosts[1], 11, *OPEN)
    with closing(Balanced(lab, guest, network)) as lb:
        assert guest.port.ip == lb.host.address
        serve_both(lb, *lb.backends(guest))
        assert answers(lb) == {"a", "b"}


@pytest.mark.full
def test_destroying_the_host_removes_its_load_balancers(lab):
    lb = Balanced(lab, None, lab.network(50))
    lb.serve(a_pool())
    pids, driver = [*lb.pids(), int(next(lb.slot.path.glob("*/dnsmasq.pid")).read_text())], lab.network_drivers[lb.host]
    lb.balancer.close()
    with lb.host.inside():
        assert f"load balancer {lb.view.id}" in specs.remove_all(lb.host.state_dir)
        driver.sweep()
    assert inventory.running_ids(driver.host_networks()) == [] and not any(
        Path(f"/proc/{pid}/exe").exists() for pid in pids
    )


def test_guests_and_routers_on_other_hosts_learn_that_an_address_was_reused(lab):
    network, (first, second) = lab.network(50, six="dhcpv6-stateful"), lab.hosts
    guest, old = lab.boot(network, second, 3), network.port(first, 9)
    guest.run("ip", "addr", "add", f"{guest.port.ipv6[0]}/64", "dev", "eth0", "nodad", check=True)
    router = lab.router(network)
    caches = {"eth0": guest.run, lab.routers[router].ports[0].leg: partial(second.within, router)}
    for device, inside in caches.items():
        for address in old.addresses:
            inside("ip", "neigh", "replace", address.ip, "lladdr", old.mac, "dev", device, "nud", "reachable")
    del network.ports[old.id]
    lab.apply(network)
    network.ports[old.id] = first, (new := replace(old, mac="fa:16:3e:00:00:99"))
    lab.apply(network)
    wait_until(lambda: [inside("ip", "neigh").count(new.mac) for inside in caches.values()] == [2, 2], timeout_s=10)
