"""Provider networks as clients see them, and where servers go. lab1 and lab2 are on the physical network `lab`."""

from __future__ import annotations

import pytest

from nova0.cli.checks import reports
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.hosts import host_records
from nova0.controller.network import facade as networks
from nova0.drivers.findings import Look
from nova0.host.network.physical.segments import mapping
from nova0.objects.errors import NetworkError
from nova0.objects.host import Carries, Trouble
from nova0.objects.network.topology import Segment
from tests.operations.client import HOST
from tests.waiting import wait_until

pytestmark = pytest.mark.covers("S181")
V2, KEYS = "/network/v2.0", ("provider:network_type", "provider:physical_network", "provider:segmentation_id")


def carries(world, host, *lacks, **physical_networks):
    machine = world.machines[host]
    machine.networks.driver._carries = Carries(physical_networks=physical_networks, kernel_lacks=lacks)
    machine.resources.report()
    return machine


@pytest.fixture
def lab(world):
    carries(world, "lab1", "vlan", lab=1500, attic=1500)
    carries(world, "lab2", lab=1500)
    carries(world, "lab3")
    yield world
    world.clear()
    for port in world.request("GET", f"{V2}/ports").json()["ports"]:
        world.request("DELETE", f"{V2}/ports/{port['id']}")
    for one in world.request("GET", f"{V2}/networks").json()["networks"]:
        assert one["id"] == world.network or world.request("DELETE", f"{V2}/networks/{one['id']}").ok


def ask(world, *segment, **more):
    return world.request("POST", f"{V2}/networks", {"network": dict(zip(KEYS, segment, strict=False)) | more})


def make(world, *segment, subnet=None, **more):
    made = ask(world, *segment, **more).json()["network"]["id"]
    body = {"network_id": made, "ip_version": 4, "cidr": "10.77.0.0/24"} | (subnet or {})
    assert world.request("POST", f"{V2}/subnets", {"subnet": body}).ok
    return made


def test_an_admin_lays_networks_on_physical_ones_and_bad_input_changes_nothing(lab):
    flat, vlan = (ask(lab, *one).json()["network"] for one in (("flat", "lab"), ("vlan", "lab", "12")))
    assert [[one[key] for key in (*KEYS, "mtu")] for one in (flat, vlan)] == [
        ["flat", "lab", None, 1500],
        ["vlan", "lab", 12, 1500],
    ]
    assert lab.store.read(lambda: networks.view(vlan["id"], "lab2")).segment == Segment(physical_network="lab", vlan=12)
    for segment, more, status, kind, words in (
        (("flat", "cellar"), {}, 400, "InvalidInput", "physical_network 'cellar' unknown for flat provider network"),
        (("flat", "lab"), {}, 409, "FlatNetworkInUse", "Physical network lab is in use"),
        (("vlan", "lab", 12), {}, 409, "VlanIdInUse", "VLAN 12"),
        (("vlan", "attic", 12), {}, 400, "InvalidInput", "lab1 has no VLAN devices (802.1Q): modprobe 8021q"),
        (("vlan", "lab", 4095), {}, 400, "InvalidInput", "from 1 to 4094"),
        (("vlan", "lab"), {}, 400, "InvalidInput", "required"),
        (("flat",), {}, 400, "InvalidInput", "physical_network required"),
        (("flat", "attic", 3), {}, 400, "InvalidInput", "specified for flat"),
        (("vxlan", "lab"), {}, 400, "InvalidInput", "specified for vxlan"),
        (("flat", "attic"), {"mtu": 9000}, 400, "InvalidInput", "maximum is 1500"),
    ):
        answer = ask(lab, *segment, **more)
        error = answer.json()["NeutronError"]
        assert (answer.status_code, error["type"]) == (status, kind) and words in error["message"], error
    assert lab.request("PUT", f"{V2}/networks/{flat['id']}", {"network": {"mtu": 1501}}).status_code == 400
    for query, found in (
        ("provider:network_type=flat", [flat["id"]]),
        ("provider:segmentation_id=12", [vlan["id"]]),
        ("provider:physical_network=lab&sort_key=provider:network_type&sort_dir=desc", [vlan["id"], flat["id"]]),
        ("provider:network_type=vxlan", [lab.network]),
    ):
        assert [one["id"] for one in lab.request("GET", f"{V2}/networks?{query}").json()["networks"]] == found
    for wrong in (["lab"], ["lab:eth0 up"], ["a:eth0", "b:eth0"]):
        with pytest.raises(NetworkError, match="lab1: physical_networks: "):
            mapping("lab1", wrong)


def test_members_take_no_address_of_the_labs_own_machines(lab):
    member = lab.users.as_user("demo", "demo")
    pool = {"allocation_pools": [{"start": "10.77.0.50", "end": "10.77.0.60"}]}
    flat = make(lab, "flat", "lab", subnet=pool, shared=True, project_id=lab.users.admin.project_id)
    assert member.post(f"{V2}/networks", {"network": {KEYS[0]: "flat", KEYS[1]: "attic"}}).status_code == 403
    subnet = {"network_id": flat, "ip_version": 4, "cidr": "10.78.0.0/24"}
    assert member.post(f"{V2}/subnets", {"subnet": subnet}).status_code == 403
    for more, status in (
        ({"fixed_ips": [{"ip_address": "10.77.0.11"}]}, 403),
        ({"allowed_address_pairs": [{"ip_address": "10.77.0.11"}]}, 403),
        ({"mac_address": "02:00:00:00:00:01"}, 403),
        ({"port_security_enabled": False}, 403),
        ({}, 201),
    ):
        assert member.post(f"{V2}/ports", {"port": {"network_id": flat, **more}}).status_code == status, more
    for address, status in (("10.77.0.11", 403), ("10.77.0.55", 202)):
        server = {"name": "s", "imageRef": lab.image, "flavorRef": "42"}
        answer = member.post("/v2.1/servers", {"server": server | {"networks": [{"uuid": flat, "fixed_ip": address}]}})
        assert answer.status_code == status, answer.text
    router = lab.request("POST", f"{V2}/routers", {"router": {}}).json()["router"]["id"]
    [subnet] = lab.request("GET", f"{V2}/networks/{flat}").json()["network"]["subnets"]
    answer = lab.request("PUT", f"{V2}/routers/{router}/add_router_interface", {"subnet_id": subnet})
    assert answer.status_code == 400 and "does not support router interfaces on provider networks" in answer.text


@pytest.mark.once
def test_a_nic_that_cannot_be_bridged_carries_only_vlans_and_the_reason_reaches_the_user(lab):
    def refuse(host):
        why = Trouble(what="NetworkManager manages eth0", remedy="run `nmcli connection add`")
        machine = lab.machines[host]
        machine.networks.driver._carries = Carries(physical_networks={"lab": 1500}, unbridgeable={"lab": why})
        machine.resources.report()

    def doctor():
        states = lab.store.read(lambda: [host_records.state_of(row) for row in HostRow.select()])
        return [(one.level, one.remedy) for one in reports.unbridgeable(states, Look(lab.controller_dir))]

    refuse("lab1"), refuse("lab2")
    lan = lab.request("POST", "/nova0/v1/lan", {"lan": {"dhcp": True, "cidr": "192.0.2.0/24"}})
    for answer in (ask(lab, "flat", "lab"), lan):
        assert answer.status_code == 400 and "On lab1, NetworkManager manages eth0: run `nmcli" in answer.text
    carries(lab, "lab2", lab=1500)
    assert doctor() == [("ok", "run `nmcli connection add`")]
    flat, vlan = make(lab, "flat", "lab"), make(lab, "vlan", "lab", 12)
    assert doctor() == [("warning", "run `nmcli connection add`")]
    assert lab.show(lab.boot(networks=[{"uuid": vlan}], availability_zone="nova:lab1"))[HOST] == "lab1"
    refused = lab.rested(lab.create(networks=[{"uuid": flat}], availability_zone="nova:lab1").server)
    assert "its NIC cannot be bridged" in refused["fault"]["message"]


def test_a_host_is_not_chosen_for_what_it_cannot_carry(lab):
    attic, vlan = make(lab, "flat", "attic"), make(lab, "vlan", "lab", 12)
    port = lab.request("POST", f"{V2}/ports", {"port": {"network_id": vlan}}).json()["port"]["id"]
    first, second = lab.boot(networks=[{"uuid": attic}]), lab.boot(networks=[{"port": port}])
    assert [lab.show(one)[HOST] for one in (first, second)] == ["lab1", "lab2"]

    def fault(**more):
        return lab.rested(lab.create(**more).server)["fault"]["message"]

    assert "lab1 has no VLAN devices (802.1Q): modprobe 8021q" in fault(networks=[{"uuid": attic}, {"uuid": vlan}])
    assert "add attic:INTERFACE to its" in fault(networks=[{"uuid": attic}], availability_zone="nova:lab3")
    live = {"host": None, "block_migration": "auto"}
    for action, body in (("migrate", None), ("os-migrateLive", live)):
        asked = lab.act(first, action, body)
        assert lab.rested(first)[HOST] == "lab1"
        assert "is not on the physical network attic" in lab.outcome(asked)[1]
    answer = lab.request("POST", f"/v2.1/servers/{second}/os-interface", {"interfaceAttachment": {"net_id": attic}})
    assert answer.status_code == 400 and "lab2 is not on the physical network attic" in answer.text
    assert len(lab.request("GET", f"{V2}/ports?device_id={second}").json()["ports"]) == 1
    policy = lab.request("POST", f"{V2}/qos/policies", {"policy": {}}).json()["policy"]["id"]
    lab.request("POST", f"{V2}/qos/policies/{policy}/bandwidth_limit_rules", {"bandwidth_limit_rule": {"max_kbps": 9}})
    needy = make(lab, subnet={"ip_version": 6, "cidr": "fd00:1::/64"}, qos_policy_id=policy)
    for host, lacks in (("lab1", "vxlan"), ("lab2", "ipv6"), ("lab3", "qos")):
        carries(lab, host, lacks)
    assert "NetworkFilter left 0 (the kernel of lab" in fault(networks=[{"uuid": needy}])
    carries(lab, "lab2")
    assert lab.show(lab.boot(networks=[{"uuid": needy}]))[HOST] == "lab2"


def test_a_port_shows_the_address_that_its_host_has_learned(lab, monkeypatch):
    pool = {"allocation_pools": [{"start": "10.77.0.50", "end": "10.77.0.60"}], "enable_dhcp": False}
    attic = make(lab, "flat", "attic", subnet=pool, name="attic")
    first, second = (lab.boot(networks=[{"uuid": attic}]) for _ in range(2))
    ports = {one: lab.record(one).ports[0].id for one in (first, second)}
    machine = carries(lab, "lab1", attic=1500)

    def lease(server, address):
        """Why it is refused, and the addresses of both."""
        refused = []
        with monkeypatch.context() as patch:
            patch.setattr(machine.networks.driver, "learn", lambda: {ports[server]: address})
            patch.setattr(machine.networks.driver, "unlearn", lambda port, why: refused.append(why))
            machine.networks.refresh()
        return " ".join(refused), [lab.show(one)["addresses"]["attic"][0]["addr"][8:] for one in ports]

    assert lease(first, "10.77.0.207") == lease(first, "10.77.0.207") == ("", ["207", "51"])
    wait_until(lambda: lab.record(first).ports[0].ip == "10.77.0.207", "its metadata follows")
    for address, words in (("10.77.0.51", "has that address"), ("10.77.0.1", "gateway"), ("10.78.0.1", "not a valid")):
        why, shown = lease(first, address)
        assert words in why and shown == ["207", "51"]
    assert lease(second, "10.77.0.207") == ("", ["50", "207"]), "a lease that ran out is another's"
    assert "not bound to lab2" in carries(lab, "lab2").conductor().report_lease(ports[first], "10.77.0.208")
    tenant = lab.boot(availability_zone="nova:lab1")
    assert "does not use external DHCP" in machine.conductor().report_lease(lab.record(tenant).ports[0].id, "10.9.0.99")


def test_a_vpn_and_a_binding_go_only_to_a_host_that_can_carry_their_network(lab):
    vlan = make(lab, "vlan", "lab", 12)

    def vpn(**more):
        return lab.request("POST", "/nova0/v1/vpns", {"vpn": {"network_id": vlan, **more}})

    refused = vpn(host="lab3")
    assert refused.status_code == 409 and "lab3 is not on the physical network lab" in refused.text
    assert vpn().json()["vpn"]["host"] == "lab2"
    port = lab.record(lab.boot(networks=[{"uuid": vlan}])).ports[0].id
    refused = lab.request("POST", f"{V2}/ports/{port}/bindings", {"binding": {"host": "lab3"}})
    assert refused.status_code == 409 and "lab3 is not on the physical network lab" in refused.text
