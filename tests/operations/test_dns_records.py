"""Ports and floating IPs create, move and remove their DNS records."""

import json

import pytest

from nova0.controller.db.store import before_commit
from nova0.controller.dns.tables import ZoneRow
from tests.operations.test_provider_networks import carries

V2, DNS, DOMAIN = "/network/v2.0", "/dns/v2", "lab.example."
REVERSE = "2.0.192.in-addr.arpa."


class Lab:
    """A project with the zone DOMAIN, a network of that domain, and a router to the LAN."""

    def __init__(self, world):
        self.world, self.created = world, []
        self.zone = self.add_zone(DOMAIN)
        self.public = self.make("network", is_default=True, **{"router:external": True})["id"]
        self.add_subnet(self.public, "192.0.2.0/24")
        self.network = self.make("network", dns_domain=DOMAIN)["id"]
        self.subnet = self.add_subnet(self.network, "10.9.0.0/24")
        router = f"{V2}/routers/{self.make('router', external_gateway_info={'network_id': self.public})['id']}"
        self.ok("PUT", f"{router}/add_router_interface", {"subnet_id": self.subnet})
        self.created.append(("PUT", f"{router}/remove_router_interface", {"subnet_id": self.subnet}))

    def ok(self, method, path, body=None):
        answer = self.world.request(method, path, body)
        assert answer.ok, answer.text
        return answer.content and answer.json()

    def make(self, kind, **fields):
        made = self.ok("POST", f"{V2}/{kind}s", {kind: fields})[kind]
        self.created.append(("DELETE", f"{V2}/{kind}s/{made['id']}"))
        return made

    def change(self, kind, id, **fields):
        self.ok("PUT", f"{V2}/{kind}s/{id}", {kind: fields})

    def add_subnet(self, network, cidr, **more):
        return self.make("subnet", network_id=network, cidr=cidr, ip_version=6 if ":" in cidr else 4, **more)["id"]

    def add_zone(self, name):
        path = f"{DNS}/zones/{self.ok('POST', f'{DNS}/zones', {'name': name, 'email': 'a@example.org'})['id']}"
        self.created.append(("DELETE", path))
        return path

    def port(self, name, last, **more):
        fixed = [{"ip_address": f"10.9.0.{last}"}]
        return self.make("port", network_id=self.network, dns_name=name, fixed_ips=fixed, **more)["id"]

    def floating(self, **more):
        return self.make("floatingip", floating_network_id=self.public, floating_ip_address="192.0.2.50", **more)["id"]

    def records(self):
        rows = self.world.sql("SELECT name, records FROM dns_recordset WHERE source != 'zone'")
        lines = (f"{name} {one}" for name, records in rows for one in json.loads(records))
        return {one.replace(f".{DOMAIN}", "").replace(f".{REVERSE}", "") for one in lines}

    def zones(self):
        return {name for (name,) in self.world.sql("SELECT name FROM dns_zone")}


@pytest.fixture
def lab(world):
    made = Lab(world)
    yield made
    world.clear()
    for request in reversed(made.created):
        world.request(*request)
    assert not made.zones() and not made.records()


def test_the_records_of_a_server_follow_its_name_and_addresses(lab, world):
    server = world.boot(name="web", networks=[{"uuid": lab.network, "fixed_ip": "10.9.0.5"}])
    assert not lab.records()
    lab.change("subnet", lab.subnet, dns_publish_fixed_ip=True)
    world.boot(name="db", networks=[{"uuid": lab.network, "fixed_ip": "10.9.0.6"}])
    assert lab.records() == {"web 10.9.0.5", "db 10.9.0.6"}
    lab.change("subnet", lab.subnet, dns_publish_fixed_ip=False)
    lab.floating(port_id=lab.ok("GET", f"{V2}/ports?device_id={server}")["ports"][0]["id"])
    assert lab.records() == {"web 192.0.2.50", "50 web"}
    lab.ok("PUT", f"/v2.1/servers/{server}", {"server": {"hostname": "wiki"}})
    assert lab.records() == {"wiki 192.0.2.50", "50 wiki"}
    world.do(server, "rebuild", {"imageRef": world.image, "hostname": "new"})
    assert lab.records() == {"new 192.0.2.50", "50 new"}
    world.clear()
    assert not lab.records() and lab.zones() == {DOMAIN}


def test_records_move_between_ports_domains_and_zones(lab):
    first, second = lab.port("a", 5), lab.port("b", 6, dns_domain="other.example.")
    floating = lab.floating(port_id=first)
    lab.change("network", lab.network, dns_domain=f"sub.{DOMAIN}")
    child = lab.add_zone(f"sub.{DOMAIN}")
    assert lab.ok("GET", f"{child}/recordsets?type=A")["recordsets"][0]["managed"]
    lab.ok("DELETE", child)
    assert lab.records() == {"a.sub 192.0.2.50", "50 a.sub"}
    lab.change("floatingip", floating, port_id=second)
    assert not lab.records()
    lab.add_zone("other.example.")
    assert lab.records() == {"b.other.example. 192.0.2.50", "50 b.other.example."}
    lab.ok("DELETE", f"{V2}/ports/{second}")
    assert not lab.records()


def test_a_provider_network_publishes_both_families(lab, world):
    carries(world, "lab1", lab=1500)
    segment = {"provider:network_type": "flat", "provider:physical_network": "lab"}
    network = lab.make("network", dns_domain=DOMAIN, **segment)["id"]
    lab.add_subnet(network, "10.8.0.0/24")
    lab.make("port", network_id=network, dns_name="a", mac_address="02:00:00:00:00:01")
    subnet = lab.add_subnet(network, "fd00::/64", ipv6_address_mode="slaac")
    assert "a fd00::ff:fe00:1" in lab.records() and len(lab.records()) == 4
    lab.ok("DELETE", f"{V2}/subnets/{subnet}")
    assert lab.records() == {"a 10.8.0.2", "2.0.8.10.in-addr.arpa. a"}


def test_a_record_needs_a_share_and_never_replaces_another(lab):
    lab.change("subnet", lab.subnet, dns_publish_fixed_ip=True)
    lab.ok("POST", f"{lab.zone}/recordsets", {"name": f"www.{DOMAIN}", "type": "A", "records": ["203.0.113.1"]})
    lab.floating(dns_name="www", dns_domain=DOMAIN)
    lab.port("own", 5)
    other = lab.ok("POST", "/identity/v3/projects", {"project": {"name": "other"}})["project"]["id"]
    for last, name in enumerate(("own", "guest"), 6):
        lab.port(name, last, project_id=other)
    assert (before := lab.records()) == {"www 203.0.113.1", "own 10.9.0.5"}
    share = lab.ok("POST", f"{lab.zone}/shares", {"target_project_id": other})["id"]
    assert lab.records() == before | {"guest 10.9.0.7"}
    lab.ok("DELETE", f"{lab.zone}/shares/{share}")
    assert lab.records() == before


def test_a_quota_limits_new_records_but_keeps_no_released_address(lab, option):
    option("dns_zone_records", 2, "quota")
    lab.change("subnet", lab.subnet, dns_publish_fixed_ip=True)
    ports = [lab.port("a", last) for last in (5, 6, 7, 8)]
    assert lab.records() == {"a 10.9.0.5", "a 10.9.0.6"}
    for port, expected in zip(ports, ({"a 10.9.0.6"}, {"a 10.9.0.7", "a 10.9.0.8"}), strict=False):
        lab.ok("DELETE", f"{V2}/ports/{port}")
        assert lab.records() == expected


def test_many_new_records_fill_the_quota_with_one_version_of_the_zone(lab, option):
    option("dns_zone_recordsets", 3, "quota")
    for last in range(5, 10):
        lab.port(f"h{last}", last)
    lab.change("subnet", lab.subnet, dns_publish_fixed_ip=True)
    lab.port("refused", 10)
    assert (len(lab.records()), lab.ok("GET", lab.zone)["version"]) == (3, 2)


def test_a_ptr_record_moves_to_an_administrators_zone_and_ends_with_its_address(lab, world):
    floating = lab.floating(dns_name="WWW", dns_domain=DOMAIN)
    [listed] = lab.ok("GET", f"{DNS}/reverse/floatingips")["floatingips"]
    path = f"{DNS}/reverse/floatingips/{listed['id']}"
    changed = lab.ok("PATCH", path, {"ptrdname": "Mail.example.org.", "ttl": 5})
    assert (changed["ptrdname"], changed["ttl"]) == ("Mail.example.org.", 5)
    assert lab.ok("PATCH", path, {"ptrdname": None})["ptrdname"] == listed["ptrdname"] == f"www.{DOMAIN}"
    assert world.request("PATCH", path, {"ptrdname": "no dot"}).status_code == 400
    lab.ok("PATCH", path, {"ptrdname": "mail.example.org."})
    lab.ok("DELETE", lab.zone)
    for name in (REVERSE, "192.in-addr.arpa."):
        own = lab.add_zone(name)
        assert (lab.zones(), lab.records()) == ({name}, {"50 mail.example.org."})
        lab.ok("DELETE", own)
        assert (lab.zones(), lab.records()) == ({REVERSE}, {"50 mail.example.org."})
    lab.ok("DELETE", f"{V2}/floatingips/{floating}")
    assert not lab.zones()
    lab.ok("POST", f"{lab.add_zone(REVERSE)}/recordsets", {"name": f"50.{REVERSE}", "type": "PTR", "records": ["a.b."]})
    assert world.request("PATCH", path.replace(floating, lab.floating()), {"ptrdname": "c.d."}).status_code == 409


def test_a_floating_ip_needs_a_valid_name_and_domain(lab, world):
    for name, domain in (
        ("a", ""),
        ("", DOMAIN),
        ("a.", DOMAIN),
        ("a b", DOMAIN),
        ("a", "b"),
        ("a." * 124 + "a", DOMAIN),
    ):
        fields = {"floating_network_id": lab.public, "dns_name": name, "dns_domain": domain}
        assert world.request("POST", f"{V2}/floatingips", {"floatingip": fields}).status_code == 400


def test_the_records_of_a_load_balancer_end_with_it(lab):
    path = "/load-balancer/v2/lbaas/loadbalancers"
    balancer = lab.ok("POST", path, {"loadbalancer": {"vip_subnet_id": lab.subnet}})["loadbalancer"]
    lab.floating(port_id=balancer["vip_port_id"])
    lab.change("port", balancer["vip_port_id"], dns_name="shop")
    assert lab.records() == {"shop 192.0.2.50", "50 shop"}
    lab.ok("DELETE", f"{path}/{balancer['id']}")
    assert not lab.records()


def test_another_projects_ptr_record_is_hidden_and_ends_with_its_purge(lab, world):
    other = lab.ok("POST", "/identity/v3/projects", {"project": {"name": "purged"}})["project"]["id"]
    lab.ok("POST", f"{lab.zone}/shares", {"target_project_id": other})
    lab.floating(project_id=other, dns_name="www", dns_domain=DOMAIN)
    path = f"{DNS}/reverse/floatingips"
    [listed] = lab.ok("GET", f"{path}?all_projects=true")["floatingips"]
    assert listed["ptrdname"] and not lab.ok("GET", path)["floatingips"]
    assert world.request("PATCH", f"{path}/{listed['id']}", {"ptrdname": "a.b."}).status_code == 404
    lab.ok("POST", "/nova0/v1/operations/purge", {"project_id": other})
    world.wait_idle()
    assert (lab.zones(), lab.records()) == ({DOMAIN}, set())


def test_a_failure_before_the_commit_undoes_the_transaction(lab, world):
    def transaction():
        before_commit(int, "no number")
        ZoneRow.delete().execute()

    with pytest.raises(ValueError, match="no number"):
        world.store.write(transaction)
    assert lab.zones() == {DOMAIN}


def test_a_ptr_record_is_returned_as_it_was_sent(lab):
    path = f"{DNS}/reverse/floatingips/nova0:{lab.floating()}"
    for name, action in (("Mail.Example.org.", "CREATE"), ("mail.example.ORG.", "UPDATE")):
        sent = {"ptrdname": name, "description": " Küche 東京 ", "ttl": 0}
        assert lab.ok("PATCH", path, sent).items() >= (sent | {"status": "PENDING", "action": action}).items()
        assert lab.ok("GET", path).items() >= sent.items()
