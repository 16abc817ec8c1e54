"""VPN servers and the underlay's keys between clients, the controller and hosts, which are only their calls here."""

from __future__ import annotations

import base64
import os

import msgspec
import pytest
from network_requests import V2, make_inside, make_network
from scheduler_cloud import Template

from nova0.cli.checks import tunnels
from nova0.controller.compute.hosts import departure
from nova0.host.guests.networks import fetch_views
from nova0.mesh.errors import MeshError
from nova0.objects.host import UnderlayEnd, VpnState
from nova0.rpcapi.conductor import ConductorAPI

VPNS = "/nova0/v1/vpns"


def key() -> str:
    return base64.b64encode(os.urandom(32)).decode()


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return Template(tmp_path_factory.mktemp("vpns"))


@pytest.fixture
def lab(template):
    with template.cloud("[DEFAULT]\nvpn_ports = 40000-40001\n", hosts={"lab1": {}, "lab2": {}}) as made:
        yield made


def conductor(lab, host: str) -> ConductorAPI:
    return lab.machines[host].bus.stub(ConductorAPI)


def make(http, cidr: str = "10.9.0.0/24", **more):
    return http.post(VPNS, {"vpn": {"network_id": make_inside(http, cidr)[0]["id"], **more}})


def add(http, vpn, name: str, public_key: str = ""):
    return http.post(f"{VPNS}/{vpn['id']}/clients", {"client": {"name": name, "public_key": public_key or key()}})


@pytest.mark.covers("S304")
def test_a_vpn_is_a_port_on_one_host_which_alone_gets_its_clients_and_reports_its_key(lab):
    demo, public = lab.cloud.demo, key()
    vpn = make(demo, "100.127.0.0/16").json()["vpn"]
    client, path, port = (
        add(demo, vpn, "laptop").json()["client"],
        f"{VPNS}/{vpn['id']}",
        f"{V2}/ports/{vpn['port_id']}",
    )
    assert (vpn["status"], vpn["endpoint_port"], client["address"]) == ("PENDING", 40000, "198.19.255.1")
    [view], [network] = conductor(lab, "lab1").vpns(), fetch_views(conductor(lab, "lab1"))
    assert [one.public_key for one in view.clients] == [client["public_key"]] and conductor(lab, "lab2").vpns() == []
    assert [(one.id, one.ip, one.port_security) for one in network.ports] == [(view.port_id, vpn["address"], True)]
    for host, status, shown in (("lab2", "PENDING", None), ("lab1", "ACTIVE", public)):
        conductor(lab, host).report_vpns([VpnState(id=view.id, revision=view.revision, public_key=public)])
        assert [demo.get(path).json()["vpn"][name] for name in ("status", "public_key")] == [status, shown]
    assert demo.get(port).json()["port"]["status"] == "ACTIVE"
    assert demo.put(port, {"port": {"security_groups": []}}).status_code == 200
    for change in ({"device_id": ""}, {"device_owner": ""}, {"fixed_ips": []}):
        assert demo.put(port, {"port": change}).status_code == 409
    assert demo.delete(f"{path}/clients/{client['id']}").status_code == 204
    assert demo.get(path).json()["vpn"]["status"] == "PENDING" and conductor(lab, "lab1").vpns()[0].clients == ()
    assert demo.delete(port).status_code == 204 and demo.get(path).status_code == 404
    assert conductor(lab, "lab1").vpns() == fetch_views(conductor(lab, "lab1")) == []


def test_strangers_nonsense_and_too_many_are_refused_and_a_host_that_leaves_ends_its_vpns(lab):
    demo, stranger = lab.cloud.demo, lab.cloud.stranger
    vpn = make(demo).json()["vpn"]
    client, path = add(demo, vpn, "laptop").json()["client"], f"{VPNS}/{vpn['id']}"
    theirs = make(stranger).json()["vpn"]
    refused = {
        400: [
            *(add(demo, vpn, "x", bad) for bad in (key() + "\n", key()[1:], "A" * 42 + "B=")),
            add(demo, vpn, "x\n"),
            demo.post(VPNS, {"vpn": {"network_id": make_network(demo, "bare")["id"]}}),
        ],
        403: [
            make(demo, host="lab2"),
            stranger.get(f"{VPNS}?project_id={demo.project_id}"),
            stranger.post(VPNS, {"vpn": {"project_id": demo.project_id}}),
            add(lab.cloud.reader, vpn, "x"),
        ],
        404: [
            stranger.get(path),
            stranger.delete(path),
            add(stranger, vpn, "x"),
            stranger.delete(f"{VPNS}/{theirs['id']}/clients/{client['id']}"),
            stranger.post(VPNS, {"vpn": {"network_id": vpn["network_id"]}}),
        ],
        409: [
            add(demo, vpn, "laptop"),
            add(demo, vpn, "x", client["public_key"]),
            demo.post(VPNS, {"vpn": {"network_id": vpn["network_id"]}}),
            make(lab.cloud.admin, host="lab1"),  # both its ports are taken
        ],
    }
    assert {code: {one.status_code for one in answers} for code, answers in refused.items()} == {
        c: {c} for c in refused
    }
    second = make(demo).json()["vpn"]
    assert [one.id for one in conductor(lab, "lab2").vpns()] == [second["id"]] and make(demo).status_code == 403
    departure.forget_evicted(lab.cloud.store, ["lab2"])
    assert [(one["id"], one["clients"]) for one in demo.get(VPNS).json()["vpns"]] == [(vpn["id"], [client])]
    assert demo.delete(path).status_code == 204
    assert demo.get(f"{V2}/ports?device_owner=network:vpn").json()["ports"] == []


def test_a_host_announces_its_own_key_alone_and_new_networks_leave_room_for_wireguard(lab, monkeypatch):
    ends = {name: UnderlayEnd(public_key=key(), address="192.0.2.1", port=51820) for name in lab.machines}

    def state(host: str, **values):
        return msgspec.structs.replace(lab.machines[host].host_state(), tunnel_address="192.0.2.1", **values)

    def peers() -> dict:
        return {one.host: one.end for one in conductor(lab, "lab1").underlay_peers()}

    assert make_network(lab.cloud.demo, "before")["mtu"] == 1450
    first = state("lab1", underlay=ends["lab1"])
    conductor(lab, "lab1").report(first)
    assert make_network(lab.cloud.demo, "after")["mtu"] == 1370
    for forged in (state("lab1", underlay=ends["lab2"]), state("lab2", underlay=ends["lab1"])):
        with pytest.raises(MeshError, match="lab1"):
            conductor(lab, "lab2").report(forged)
    conductor(lab, "lab2").report(state("lab2", underlay=ends["lab2"]))
    assert peers() == ends
    monkeypatch.setattr(lab.cloud.controller.bus, "evicted_hosts", lambda: {"lab2": ("stolen", 0.0)})
    assert peers() == {"lab1": ends["lab1"]}

    [clear], [mixed] = tunnels.privacy([state("lab1"), state("lab2")]), tunnels.privacy([first, state("lab2")])
    assert "clear text" in clear.found and "encrypt_underlay = true" in clear.remedy and mixed.found.startswith("lab2:")
