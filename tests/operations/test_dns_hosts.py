"""The status of a DNS zone follows the reports and the failures of its simulated name servers."""

import pytest

from nova0.controller.dns import agent as dns_agent
from nova0.controller.dns import reports, serving
from nova0.controller.dns.tables import RecordSetRow, ZoneRow
from nova0.controller.hosts import shutdowns
from nova0.host.dns.feature import DnsZones
from nova0.objects.network.dns import ZoneReport
from nova0.rpcapi.dns import DnsControllerAPI
from tests.operations.balancers import Api
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

ZONES, NAME = "/dns/v2/zones", "lab.example."


class Zone:
    def __init__(self, world, name=NAME):
        self.request = Api(world).request
        answer = self.request("POST", ZONES, {"name": name, "email": "a@lab.example"})
        assert answer.ok, answer.text
        self.id = answer.json()["id"]
        self.path = f"{ZONES}/{self.id}"

    def show(self):
        return self.request("GET", self.path).json()

    def change(self):
        return self.request("PATCH", self.path, {"ttl": 60}).json()["serial"]

    def wait(self, status):
        wait_until(lambda: self.show()["status"] == status, self.show)
        return self.show()["serial"]


@pytest.fixture
def zone(world):
    made = Zone(world)
    made.wait("ACTIVE")
    yield made
    made.request("DELETE", made.path)


def server(world, host):
    return world.machines[host].feature(DnsZones)._name_server()


def issues(world):
    return [(one.host, one.what) for one in reports.issues(world.machines[CONTROLLER].services)]


@pytest.mark.postgresql
def test_a_change_is_active_when_all_name_servers_have_it(world, zone):
    assert zone.change() == (serial := zone.wait("ACTIVE"))
    assert {server(world, host).versions[NAME].serial for host in HOSTS} == {serial}
    assert zone.request("GET", f"{zone.path}/nameservers").json()["addresses"] and not issues(world)
    zone.request("DELETE", zone.path)
    wait_until(lambda: not any(server(world, host).versions for host in HOSTS))
    wait_until(lambda: not world.machines["lab1"].feature(DnsZones).reconciler.is_active)


def test_a_failure_on_one_host_is_an_error_until_it_is_fixed(world, zone, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(server(world, "lab2"), "serve", lambda *_: {NAME: "no port"})
        zone.change()
        zone.wait("ERROR")
        assert issues(world) == [("lab2", f"1 of 1 DNS zones failed, such as {NAME}: no port")]
    zone.wait("ACTIVE")
    assert not issues(world)


def test_unreachable_hosts_do_not_count_and_catch_up(world, zone, monkeypatch):
    monkeypatch.setattr(dns_agent, "TAKEOVER_GRACE_S", 0)
    agent = world.machines[CONTROLLER].agents["dns"]
    for hosts, status in ((HOSTS[:1], "ACTIVE"), (HOSTS[1:], "ERROR")):
        for host in hosts:
            world.kill(host)
        zone.change()
        wait_until(lambda status=status: agent.update_dns_statuses() and zone.show()["status"] == status)
    assert issues(world) == [("controller", "no host that serves DNS is reachable")]
    world.heal()
    zone.wait("ACTIVE")


@pytest.mark.parametrize("lost", [0, 500])
def test_a_restored_store_continues_above_the_serial_of_the_hosts(world, zone, lost):
    world.store.write(ZoneRow.update(serial=ZoneRow.serial + 1000).execute)
    zone.change()
    served = zone.wait("ACTIVE")
    world.store.write(ZoneRow.update(serial=served - lost, applied=served - lost, updated_at=1).execute)
    world.machines["lab1"].feature(DnsZones).refresh_soon()
    wait_until(lambda: zone.wait("ACTIVE") > served)


def test_an_outdated_store_changes_nothing_until_it_is_accepted(world, zone, monkeypatch):
    before = dict(server(world, "lab1").versions)
    with monkeypatch.context() as patch:
        patch.setattr(world.machines["lab1"].bus, "store_mismatch", lambda: "older")
        zone.change()
        zone.wait("ERROR")
        zone.request("DELETE", zone.path)
        world.machines["lab1"].feature(DnsZones).refresh_soon()
        assert world.machines["lab1"].feature(DnsZones).reconciler.request().get() == "older"
        assert server(world, "lab1").versions == before
    wait_until(lambda: not server(world, "lab1").versions)


def test_other_hosts_get_no_records_and_a_zone_needs_a_name_server(world, zone, monkeypatch):
    serial, stub = zone.show()["serial"], world.machines["lab1"].bus.stub(DnsControllerAPI)
    with monkeypatch.context() as patch:
        for host in HOSTS:
            patch.setattr(world.machines[host].feature(DnsZones), "_addresses", ())
            world.machines[host].resources.report()
        stub.report_dns_zones({zone.id: ZoneReport(serial + 9, is_ahead=True)})
        assert stub.dns_zone_file(zone.id) is None and zone.show()["serial"] == serial
        answer = zone.request("POST", ZONES, {"name": "other.example.", "email": "a@lab.example"})
        assert answer.status_code == 409 and "apt install knot" in answer.text
    for host in HOSTS:
        world.machines[host].resources.report()


def test_a_zone_that_the_controller_cannot_read_delays_no_other(world, zone):
    world.store.write(RecordSetRow.update(type="DAMAGED").where(RecordSetRow.type == "NS").execute)
    zone.change()
    zone.wait("ERROR")
    (other := Zone(world, "other.example.")).wait("ACTIVE")
    other.request("DELETE", other.path)


def test_guests_use_no_failed_or_evicted_name_server(world, zone, monkeypatch):
    def wait_for(*numbers):
        driver = world.machines["lab3"].networks.driver
        wait_until(lambda: driver.dns_plan.forwarders == tuple(f"192.0.2.{one}" for one in numbers), timeout_s=10)

    monkeypatch.setattr(serving, "servers", lambda: {host: [f"192.0.2.{host[-1]}"] for host in HOSTS})
    zone.change()
    wait_for(3, 1, 2)
    monkeypatch.setattr(server(world, "lab1"), "serve", lambda *_: {NAME: "another program has the port"})
    world.machines["lab1"].feature(DnsZones).refresh_soon()
    wait_for(3, 2)
    monkeypatch.setattr(world.machines[CONTROLLER].liveness, "evicted", lambda: {"lab2": ("stolen", 0)})
    zone.change()
    wait_for(3)


def test_the_lack_of_a_name_server_is_expected_while_its_host_reboots(world, zone, monkeypatch):
    for host in HOSTS:
        world.kill(host)
    services = world.machines[CONTROLLER].services
    wait_until(lambda: [one.is_expected for one in reports.issues(services)] == [False])
    monkeypatch.setattr(shutdowns, "recorded", lambda: {HOSTS[0]})
    assert [one.is_expected for one in reports.issues(services)] == [True]
    world.heal()
