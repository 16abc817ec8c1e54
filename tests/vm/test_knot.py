"""A real Knot serves zones to other machines, and to the guests of each zone's project."""

import itertools
import os
import signal
import socket
import uuid
import zlib
from contextlib import closing
from pathlib import Path

import dns.rcode
import dns.rdata
import dns.tsig
import dns.update
import pytest
from msgspec.structs import replace

from nova0.host.dns import knot
from nova0.host.dns.state import DnsState
from nova0.host.network import host_dns
from nova0.host.network.dnsmasq import Dhcp
from nova0.objects.errors import NetworkError
from nova0.objects.network.dns import DnsPlan, TsigKey, Zone, ZoneFile, ZoneVersion
from tests.vm.dns_cloud import dig
from tests.vm.networks import network_driver
from tests.vm.test_routers import Lab
from tests.waiting import wait_until

pytestmark = pytest.mark.root
SECRET, ONE, TWO = "abcd" * 8, "192.0.2.1", "192.0.2.2"
NS = "ns.nova0.internal."
_serials = itertools.count(1)


class Server:
    def __init__(self, host):
        self.host, self.addresses, self.state = host, (host.address,), DnsState(host.state_dir)
        self.knot, self.zones, self.keys = knot.Knot(self.state), {}, ()

    def put(self, name, *records, project="red"):
        version, text = ZoneVersion(next(_serials), 1), ""
        for record in (f"@ SOA ns. a. {version.serial} 60 60 600 60", f"@ NS {NS}", *records):
            label, type, value = record.split(" ", 2)
            wire = (data := dns.rdata.from_text("IN", type, value)).to_digestable()
            text += f"{label}.{name} 1 TYPE{data.rdtype:d} \\# {len(wire)} {wire.hex()}\n".removeprefix("@.")
        self.zones.setdefault(name, Zone(str(uuid.uuid4()), name, project, version))
        self.knot.store(name, ZoneFile(version, zlib.compress(text.encode())))
        return self.serve()

    def plan(self):
        return DnsPlan(tuple(self.zones.values()), self.addresses, True, self.keys, NS, self.addresses)

    def serve(self):
        with self.host.inside():
            return self.knot.serve(self.plan(), self.addresses)

    def announce(self, cloud):
        for host, driver in cloud.network_drivers.items():
            with host.inside():
                driver.set_dns_plan(self.plan())
            assert not [one for one in driver.troubles() if "repair" in one.what]


@pytest.fixture(autouse=True)
def no_upstream(monkeypatch):
    monkeypatch.setattr(host_dns, "upstream", host_dns.Upstream)


@pytest.fixture
def server(two_hosts):
    yield (made := Server(two_hosts[0]))
    made.state.remove_server()


def resolve(guest, *words):
    return dig(guest, guest.port.addresses[0].gateway, "+short", *words)


def test_it_refuses_recursion_updates_and_transfers_without_the_right_key(server, switch):
    def transfers(*key):
        return [name for name in server.zones if "XFR size" in dig(switch, address, *key, name, "AXFR")]

    address = server.host.address
    assert server.put("a.example.") == server.put("0/25.b.example.") == {} and not transfers()
    scopes = {"all.": None, "also.": None, "one.": server.zones["a.example."].id}
    server.keys = tuple(TsigKey(name, "hmac-sha256", SECRET, scope) for name, scope in scopes.items())
    server.serve()
    assert transfers(f"-yhmac-sha256:all:{SECRET}") == transfers(f"-yhmac-sha256:also:{SECRET}") == list(server.zones)
    assert transfers(f"-yhmac-sha256:one:{SECRET}") == ["a.example."]
    assert not transfers() and not transfers("-yhmac-sha256:all:AAAA")
    assert "REFUSED" in dig(switch, address, "other.example")
    for key in (None, dns.tsig.Key("all.", SECRET)):
        (update := dns.update.UpdateMessage("a.example.", keyring=key)).add("new", 1, "A", ONE)
        with server.host.inside(), socket.socket(type=socket.SOCK_DGRAM) as link:
            link.sendto(update.to_wire(), (address, 53))
            assert link.recv(999)[3] & 15 == dns.rcode.NOTAUTH
    [pid] = (slot := server.state.slot()).daemon.pids()
    status = Path(f"/proc/{pid}/status").read_text()
    assert f"Uid:\t{slot.uid}" in status and "CapPrm:\t0000000000000400" in status and "NoNewPrivs:\t1" in status


def test_a_bad_zone_keeps_its_last_records_and_affects_no_other(server, switch):
    server.put("bad.example.", f"www A {ONE}")
    errors = server.put("bad.example.", f"www A {TWO}", "www CNAME a.")
    assert "Knot did not load the zone" in errors["bad.example."] and "no cause" not in errors["bad.example."]
    assert server.put("good.example.", f"www A {TWO}").keys() == {"bad.example."}
    assert dig(switch, server.host.address, "+short", "www.bad.example", "www.good.example").split() == [ONE, TWO]
    server.state.slot().daemon.stop()
    assert server.serve().keys() == {"bad.example."}
    assert server.put("bad.example.") == {}
    del server.zones["bad.example."]
    assert server.serve() == {} and "REFUSED" in dig(switch, server.host.address, "bad.example")
    for compressed in (zlib.compress(b"$INCLUDE other\n"), b"damaged"):
        with pytest.raises(NetworkError, match="invalid"):
            server.knot.store("good.example.", ZoneFile(ZoneVersion(1, 1), compressed))


@pytest.mark.full
def test_it_runs_beside_a_local_resolver_and_is_restarted_if_it_hangs(server, switch, monkeypatch):
    with server.host.inside(), socket.create_server(("127.0.0.53", 53)):
        assert server.put("a.example.") == {}
    os.kill(*server.state.slot().daemon.pids(), signal.SIGSTOP)
    with monkeypatch.context() as patch, pytest.raises(NetworkError, match="did not respond"):
        patch.setattr(knot, "CONTROL_TIMEOUT_S", 0.3)
        server.put("a.example.", f"@ A {ONE}")
    assert server.serve() == {} and dig(switch, server.host.address, "+short", "a.example") == ONE


def test_a_guest_finds_and_queries_the_name_server_of_the_ns_records(cloud, server, switch):
    guest = cloud.boot(cloud.network(73), cloud.hosts[1], 5, project_id="red")
    server.put("red.example.")
    server.announce(cloud)
    for text in ("first", "second"):
        server.put("red.example.", f"@ TXT {text}")
        assert dig(guest, resolve(guest, NS), "+short", "+norecurse", "red.example", "TXT") == f'"{text}"'
    assert dig(switch, server.host.address, "+short", NS) == server.host.address
    with server.host.inside():
        assert not server.knot.serve(replace(server.plan(), ns_addresses=(TWO, "2001:db8::1")), server.addresses)
    assert dig(switch, server.host.address, "+short", NS, "A", NS, "AAAA").split() == [TWO, "2001:db8::1"]


def test_guests_on_a_shared_network_resolve_only_their_own_projects_zones(cloud, server):
    network = cloud.network(71)
    red, blue, other = (
        cloud.boot(network, cloud.hosts[1], number, project_id=project)
        for number, project in enumerate(("red", "blue", "other"), 5)
    )
    server.put("red.example.", f"@ A {ONE}")
    server.put("blue.example.", f"@ A {TWO}", project="blue")
    server.announce(cloud)
    for transport in ("+notcp", "+tcp"):
        assert resolve(red, transport, "red.example") == ONE and resolve(blue, transport, "blue.example") == TWO
    assert resolve(blue, "red.example") == resolve(red, "blue.example") == resolve(other, "red.example") == ""
    del server.zones["red.example."]
    server.announce(cloud)
    assert resolve(red, "red.example") == "" and resolve(blue, "blue.example") == TWO
    assert resolve(red, "g6.lab.nova0.internal") == resolve(blue, "g6.lab.nova0.internal") == blue.port.ip


@pytest.mark.full
def test_a_guest_without_an_uplink_keeps_its_port_names_and_follows_changes(cloud, server):
    host, network = cloud.hosts[0], cloud.network(72, domain="lab.internal", six="slaac")
    cloud.network_drivers[host].close()
    driver = cloud.network_drivers[host] = network_driver(host, guest_nat="none")
    guest, view = cloud.boot(network, host, 5, project_id="red"), network.view(host)
    with host.inside():
        driver.apply(replace(view, neighbours=(replace(view.neighbours[0], names=("g5.lab.internal",)),)))
    for name in ("lab.internal.", "_a.xn--a.example.", "0/25.example."):
        server.put(name)
    server.announce(cloud)
    assert resolve(guest, "g5.lab.internal") == guest.port.ip and resolve(guest, "www.lab.internal") == ""
    assert "NOERROR" in dig(guest, network.gateway, "g5.lab.internal", "MX")
    server.put("lab.internal.", f"www A {ONE}")
    assert resolve(guest, "www.lab.internal") == ONE
    wait_until(lambda: dig(guest, f"{network.prefix}:1", "+short", "www.lab.internal") == ONE)

    server.addresses = (f"{host.address}#5300",)
    server.put("lab.internal.", f"* A {TWO}")
    server.announce(cloud)
    wait_until(lambda: resolve(guest, "www.lab.internal") == TWO)

    [directory] = (host.state_dir / "networks" / network.id).glob("resolver-*")
    for damage in (Dhcp(host.name, directory).end, lambda: host.within(network.id, "nft", "flush", "ruleset")):
        damage()
        with host.inside():
            driver.tend()
        assert resolve(guest, "a.lab.internal") == TWO
    driver.close()
    assert resolve(guest, "b.lab.internal") == TWO
    cloud.network_drivers[host] = network_driver(host, server.plan(), guest_nat="none")
    assert resolve(guest, "c.lab.internal") == TWO


@pytest.mark.full
def test_a_guest_behind_a_router_uses_the_next_name_server(two_hosts, switch, server):
    with closing(Lab(two_hosts, switch)) as cloud:
        cloud.router(network := cloud.network(73))
        server.put("a.example.", f"@ A {ONE}")
        server.addresses = (f"{server.host.address}#153", *server.addresses)  # Nothing listens on the first.
        server.announce(cloud)
        assert resolve(cloud.boot(network, two_hosts[1], 5, project_id="red"), "a.example") == ONE
