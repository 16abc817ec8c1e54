"""What hosts get of routers that clients have made: who runs which, who may hold its address, and who is notified."""

import time
import uuid
from dataclasses import dataclass, field

import msgspec
import pytest
from network_requests import (
    V2,
    make_external,
    make_floating,
    make_inside,
    make_network,
    make_port,
    make_router,
    make_subnet,
)
from served import FakeHosts

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.network import facade as networks
from nova0.controller.network.routing import reconcile, views
from nova0.controller.network.routing.tables import RouterRow
from nova0.controller.services import HostStatus
from nova0.objects.network.topology import whole
from nova0.rpcapi.network import NetworkAPI
from tests.waiting import wait_until

pytestmark = pytest.mark.covers("S299")


@dataclass
class Lab:
    """Hosts that are only rows and statuses."""

    cloud: object
    hosts: FakeHosts = field(default_factory=FakeHosts)

    def host(self, name, *ranges, status="up", is_own=False, **more):
        state = {"ranges": ranges, "tunnel_address": f"192.0.2.{ord(name)}", **more}
        row = {"host": name, "state": state, "vcpus": 1, "memory_mb": 1, "disk_gb": 1}
        self.cloud.store.write(lambda: HostRow.change({"host": name}, state=state) or HostRow.create(**row))
        self.hosts.statuses[name] = HostStatus(host=name, alive=status == "up", status=status, age_s=0, is_own=is_own)

    def guest(self, port, host):
        """The uuid of a server that has the port there."""
        server = str(uuid.uuid4())
        self.cloud.store.write(lambda: PortRow.change({"id": port["id"]}, device_id=server, device_owner="compute:x"))
        self.cloud.store.write(lambda: networks.bind(server, host))
        return server

    def routers(self, host):
        found, after = {}, None
        while True:
            page = self.cloud.store.read(lambda after=after: views.page_for(host, after))
            found |= {one.id: one for one in page.routers}
            if (after := page.after) is None:
                return found

    def networks(self, host):
        pieces = self.cloud.store.read(lambda: networks.pieces_for(host, "")).pieces
        return {piece.view.id: whole([piece]) for piece in pieces}

    def tend(self, silent_is_down=False):
        return reconcile.tend(self.cloud.store, self.hosts, silent_is_down=silent_is_down)

    def candidates(self, router):
        view = next(found[router["id"]] for host in "abcd" if router["id"] in (found := self.routers(host)))
        return "".join(one.host for one in view.gateway.candidates), view


@pytest.fixture
def lab(cloud, monkeypatch):
    made = Lab(cloud)
    monkeypatch.setattr(cloud.services, "hosts", made.hosts)
    cloud.admin.put(f"{V2}/quotas/{cloud.demo.project_id}", {"quota": {"router": -1}})
    cloud.store.write(lambda: HostRow.delete().execute())
    return made


def test_a_host_runs_and_carries_all_that_routers_join_with_its_guests(cloud, lab, monkeypatch):
    monkeypatch.setattr(views, "PAGE", 1)
    demo, made = cloud.demo, [make_inside(cloud.demo, f"10.1.{n}.0/24") for n in range(4)]
    (left, on_left), (middle, on_middle), (right, on_right), (_, on_apart) = made
    first, second = make_router(demo, None, on_left, on_middle), make_router(demo, None, on_right)
    make_router(demo, None, on_apart)
    demo.put(f"{V2}/routers/{second['id']}/add_router_interface", {"port_id": make_port(demo, middle)["id"]})
    lab.host("x")
    lab.host("y")
    lab.guest(make_port(demo, left), "x")
    lab.guest(make_port(demo, right, port_security_enabled=False), "y")
    carried, routers = lab.networks("x"), lab.routers("x")
    assert (set(carried), set(routers)) == ({left["id"], middle["id"], right["id"]}, {first["id"], second["id"]})
    assert sorted(one.addresses for one in carried[middle["id"]].router_ports) == [("10.1.1.1/24",), ("10.1.1.2/24",)]
    assert {port for one in routers.values() for port in one.ports} == {
        port for one in carried.values() for port in one.router_ports
    }
    assert len({one.vni for one in (*routers.values(), *carried.values())}) == 5
    assert carried[left["id"]].routing_hosts == ()
    assert carried[right["id"]].routing_hosts == ("192.0.2.120", "192.0.2.121")
    cloud.store.write(lambda: RouterRow.change({"id": first["id"]}, routes=[{"destination": "no", "nexthop": "no"}]))
    assert set(lab.routers("x")) == {second["id"]}
    demo.put(f"{V2}/routers/{first['id']}", {"router": {"admin_state_up": False}})
    [(id, view)] = lab.networks("x").items()
    assert (lab.routers("x"), id, view.router_ports) == ({}, left["id"], ())
    assert view.revision > carried[id].revision


@pytest.mark.covers("S116")
def test_candidates_spread_and_follow_the_hosts(cloud, lab):
    outside, (inside, subnet) = make_external(cloud.admin, "203.0.113.0/25"), make_inside(cloud.demo, "10.2.0.0/24")
    for name in "abcd":
        lab.host(name, "203.0.113.0/24")
    lab.host("e", "198.18.0.0/24")
    router, *others = make_router(cloud.demo, outside, subnet), *(make_router(cloud.demo, outside) for _ in range(3))
    assert sorted(lab.candidates(one)[0][0] for one in (router, *others)) == list("abcd")
    hosts, before = lab.candidates(router)
    assert (hosts, before.gateway.on_link, before.gateway.nexthop) == ("abc", True, "203.0.113.1")
    assert (set(lab.networks("c")), lab.routers("e")) == ({inside["id"]}, {})
    lab.host("a", "203.0.113.0/24", status="unknown")
    lab.tend()
    assert lab.candidates(router) == (hosts, before)
    lab.tend(silent_is_down=True)
    hosts, after = lab.candidates(router)
    assert (hosts, after.generation > before.generation) == ("bcd", True)
    lab.host("b", "203.0.113.0/24", status="down")
    lab.tend(silent_is_down=True)
    assert lab.candidates(router) == (hosts, after)  # no other is up
    lab.host("c")
    lab.host("e", "203.0.113.0/24")
    lab.host("a", "203.0.113.0/24")
    lab.tend()
    assert lab.candidates(router)[0] in ("dae", "dea") and lab.tend() == 0


def test_one_host_keeps_an_external_network_that_none_is_on(cloud, lab):
    outside = make_external(cloud.admin, "172.24.4.0/24")
    routers = [make_router(cloud.demo, outside)]  # before there is any host
    lab.host("a")
    lab.host("b", is_own=True)
    routers.append(make_router(cloud.demo, outside))

    def keepers():
        return {(hosts, view.gateway.on_link) for hosts, view in map(lab.candidates, routers)}

    assert keepers() == {("b", False)}
    lab.host("b", status="down", is_own=True)
    lab.tend()
    assert keepers() == {("a", False)}
    lab.host("c", "172.24.0.0/16")
    lab.tend()
    assert keepers() == {("c", True)}


def test_a_floating_address_follows_the_active_binding_and_hosts_are_notified(cloud, lab):
    received = []

    class Listener(NetworkAPI):
        def changed(self, network_id, revision):
            received.append(network_id)

        def router_changed(self, router_id, candidates):
            received.append((router_id, candidates))

        apply = connect = tunnel = lambda *words: None

    bus = cloud.net.bus("listener", "host", ("host",))
    bus.serve(Listener())
    bus.start()
    outside, (inside, subnet) = make_external(cloud.admin, "198.51.100.0/24"), make_inside(cloud.demo, "10.3.0.0/24")
    lab.host("a", "198.51.100.0/24")
    lab.host("b")
    router, port = make_router(cloud.demo, outside, subnet), make_port(cloud.demo, inside)
    address = make_floating(cloud.demo, outside, port_id=port["id"])
    seen = [*lab.routers("a")[router["id"]].floating]

    def moved_to(host):
        wait_until(lambda: (router["id"], ("a",)) in received and inside["id"] in received)
        received.clear()
        [now] = lab.routers("a")[router["id"]].floating
        assert now.generation > seen[-1].generation
        assert now == msgspec.structs.replace(seen[0], host=host, generation=now.generation)
        seen.append(now)

    assert (seen[0].address, seen[0].fixed, seen[0].host) == (address["floating_ip_address"], "10.3.0.2", None)
    server = lab.guest(port, "a")
    moved_to("a")
    cloud.store.write(lambda: (networks.prepare_binding(server, "b", 1), networks.activate_binding(server, "b")))
    moved_to(None)
    cloud.store.write(lambda: networks.activate_binding(server, "a"))
    moved_to("a")
    cloud.store.write(lambda: networks.release(server))
    moved_to(None)
    lab.guest(port, "b")
    lab.host("b", "198.51.100.0/24")
    lab.tend()
    assert lab.routers("b")[router["id"]].floating[0].host == "b"


def test_a_host_whose_agent_is_disabled_holds_only_what_no_other_can(cloud, lab):
    def change(host, **values):
        [agent] = cloud.admin.get(f"{V2}/agents?host={host}").json()["agents"]
        assert cloud.demo.put(f"{V2}/agents/{agent['id']}", {"agent": values}).status_code == 403
        shown = cloud.admin.put(f"{V2}/agents/{agent['id']}", {"agent": values}).json()["agent"]
        assert shown.items() >= values.items() and time.strptime(shown["created_at"], "%Y-%m-%d %H:%M:%S")
        lab.tend()
        return sorted(lab.candidates(router)[0])

    for name in "ab":
        lab.host(name, "198.19.7.0/24")
    router = make_router(cloud.demo, make_external(cloud.admin, "198.19.7.0/24"))
    assert change("a", admin_state_up=False) == change("a", description="its card is loose") == ["b"]
    assert change("b", admin_state_up=False) == ["a", "b"]
    assert change("a", admin_state_up=True) == ["a"]
    assert change("b", admin_state_up=True) == ["a", "b"]


def test_the_hosts_on_an_ipv6_only_external_network_are_the_candidates(cloud, lab):
    for name, address in (("a", "2001:db8:1::a/64"), ("b", "2001:db8:2::b/64")):
        lab.host(name, ipv6_addresses=[address])
    outside = make_network(cloud.admin, **{"router:external": True})
    make_subnet(cloud.admin, outside, "2001:db8:2::/64", ip_version=6)
    hosts, view = lab.candidates(make_router(cloud.demo, outside))
    assert (hosts, view.gateway.on_link) == ("b", True)
    assert view.gateway.ipv6.host_addresses == ("2001:db8:1::a", "2001:db8:2::b")


def test_an_address_on_a_shared_network_is_not_freed_while_its_host_is_unreachable(cloud, lab):
    network = make_network(cloud.admin, shared=True)
    make_subnet(cloud.admin, network, "10.99.0.0/24")
    port = make_port(cloud.demo, network)
    lab.guest(port, "a")
    other = [{"ip_address": "10.99.0.9"}]
    for status, fixed, expected in (("down", other, 409), ("down", port["fixed_ips"], 200), ("up", other, 200)):
        lab.host("a", status=status)
        assert cloud.demo.put(f"{V2}/ports/{port['id']}", {"port": {"fixed_ips": fixed}}).status_code == expected
