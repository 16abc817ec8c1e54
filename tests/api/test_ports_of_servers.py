"""What the Network API does to a port that a server has: its bindings, its addresses, its end."""

from __future__ import annotations

import pytest
from compute_cloud import HOST
from network_requests import V2, make_inside, make_port, refused, refused_as

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.network import facade
from nova0.controller.network.service import port_removal
from tests.waiting import wait_until


@pytest.fixture(scope="module", autouse=True)
def other_host(cloud):
    """A row alone, too small for any server."""
    cloud.store.write(lambda: HostRow.create(host="lab8", state={}, vcpus=0, memory_mb=0, disk_gb=0))


@pytest.fixture
def port(cloud, compute):
    """A user's own, which a server has."""
    made = make_port(cloud.demo, {"id": compute.network_id})
    server = compute.boot("bound", networks=[{"port": made["id"]}])
    yield made | {"device_id": server, "path": f"{V2}/ports/{made['id']}"}
    cloud.demo.delete(f"/v2.1/servers/{server}")
    compute.wait(server, "gone")


def bound(cloud, port):
    return {one["host"]: one["status"] for one in cloud.admin.get(port["path"] + "/bindings").json()["bindings"]}


def where(cloud, port):
    """To which host the other one sends its frames."""
    view = cloud.store.read(lambda: facade.view(port["network_id"], "lab8"))
    return next(one.host for one in view.neighbours if one.mac == port["mac_address"])


def at_host(compute, port):
    return compute.host.records.get(port["device_id"]).instance.ports


def bind_elsewhere(cloud, port):
    assert cloud.admin.post(port["path"] + "/bindings", {"binding": {"host": "lab8"}}).status_code == 201
    assert (bound(cloud, port), where(cloud, port)) == ({HOST: "ACTIVE", "lab8": "INACTIVE"}, HOST)
    assert cloud.admin.put(port["path"] + "/bindings/lab8/activate").json()["binding"]["status"] == "ACTIVE"
    assert (bound(cloud, port), where(cloud, port)) == ({HOST: "INACTIVE", "lab8": "ACTIVE"}, "lab8")


def test_an_admin_binds_a_port_to_a_second_host_and_the_guests_host_keeps_it(cloud, port):
    admin, place = cloud.admin, port["path"] + "/bindings"
    assert cloud.demo.get(place).status_code == cloud.demo.post(place, {"binding": {"host": "x"}}).status_code == 403
    refused_as(admin.post(place, {"binding": {"host": HOST}}), 409, "PortBindingAlreadyExists")
    refused(admin.post(place, {"binding": {"host": "nowhere"}}), 400, "no host nowhere")
    refused(admin.post(place, {"binding": {"host": "lab8", "vnic_type": "direct"}}), 400, "nova0 does not support")
    refused_as(admin.put(f"{place}/{HOST}/activate"), 409, "PortBindingAlreadyActive")
    refused_as(admin.delete(f"{place}/lab8"), 404, "PortBindingNotFound")
    bind_elsewhere(cloud, port)
    assert admin.get(place + "?status=ACTIVE&fields=host").json() == {"bindings": [{"host": "lab8"}]}
    refused(admin.delete(f"{place}/{HOST}"), 409, "in use by a server on host")
    assert admin.delete(f"{place}/lab8").status_code == 204
    assert (bound(cloud, port), where(cloud, port)) == ({HOST: "ACTIVE"}, HOST)


def test_a_move_begins_at_the_guests_host_and_a_forgotten_host_has_no_bindings(cloud, port):
    bind_elsewhere(cloud, port)
    cloud.store.write(lambda: facade.prepare_binding(port["device_id"], "lab8", 9))
    assert bound(cloud, port) == {HOST: "ACTIVE", "lab8": "INACTIVE"}
    assert cloud.admin.put(port["path"] + "/bindings/lab8/activate").ok
    cloud.store.write(lambda: facade.forget_host("lab8"))
    assert bound(cloud, port) == {HOST: "ACTIVE"}


def test_bindings_stay_while_something_is_done_to_the_server(cloud, compute, port):
    with cloud.controller.engine.paused():  # The stop has then begun, and cannot end.
        assert compute.act(port["device_id"], "os-stop").ok
        refused(
            cloud.admin.post(port["path"] + "/bindings", {"binding": {"host": "lab8"}}),
            409,
            "is busy or is not on exactly one host",
        )
    compute.rest()


def test_the_host_that_an_admin_names_is_kept_until_a_server_has_the_port(cloud, compute):
    def host_of(answer):
        return answer.json()["port"]["binding:host_id"], answer.json()["port"]["binding:vif_type"]

    port = make_port(cloud.demo, {"id": compute.network_id})
    path, named = f"{V2}/ports/{port['id']}", {"port": {"binding:host_id": "rack7"}}
    refused_as(cloud.demo.put(path, named), 403, "PolicyNotAuthorized")
    assert host_of(cloud.admin.put(path, named)) == ("rack7", "unbound")
    assert cloud.demo.put(path, {"port": {"binding:host_id": ""}}).ok, "it changes nothing"
    assert [one["id"] for one in cloud.admin.get(V2 + "/ports?binding:host_id=rack7").json()["ports"]] == [port["id"]]
    refused(cloud.admin.post(path + "/bindings", {"binding": {"host": HOST}}), 400, "Only server ports")
    server = compute.boot("takes it", networks=[{"port": port["id"]}])
    assert host_of(cloud.admin.put(path, {"port": {"binding:host_id": HOST}})) == (HOST, "tap")
    refused(cloud.admin.put(path, named), 409, "migrate")
    cloud.demo.delete(f"/v2.1/servers/{server}")
    compute.wait(server, "gone")
    assert host_of(cloud.admin.get(path)) == ("", "unbound")


def test_its_addresses_change_under_the_guest_but_it_keeps_one(cloud, compute, port):
    wanted = ["10.91.0.201", "10.91.0.202"]
    assert cloud.demo.put(port["path"], {"port": {"fixed_ips": [{"ip_address": one} for one in wanted]}}).ok
    wait_until(lambda: [one.ip for one in at_host(compute, port)[0].addresses] == wanted)
    refused_as(cloud.demo.put(port["path"], {"port": {"fixed_ips": []}}), 409, "PortInUse")


def test_one_that_is_set_down_or_whose_network_is_is_so_for_its_host_and_in_its_status(cloud, compute, port):
    demo, of_it = cloud.demo, f"{V2}/ports?device_id={port['device_id']}"

    def seen():
        view = cloud.store.read(lambda: facade.view(port["network_id"], HOST))
        wait_until(lambda: compute.host.networks.carried()[view.id] >= view.revision)
        [interface] = demo.get(f"/v2.1/servers/{port['device_id']}/os-interface").json()["interfaceAttachments"]
        status = demo.get(port["path"]).json()["port"]["status"]
        assert interface["port_state"] == status and len(demo.get(f"{of_it}&status={status}").json()["ports"]) == 1
        return next(one.admin_state_up for one in view.ports if one.id == port["id"]), status

    for kind, path in (("port", port["path"]), ("network", f"{V2}/networks/{port['network_id']}")):
        for up, status in ((False, "DOWN"), (True, "ACTIVE")):
            assert cloud.admin.put(path, {kind: {"admin_state_up": up}}).ok
            assert seen() == (up, status)


@pytest.mark.covers("S283", "S306")
def test_deleting_it_takes_it_from_the_guest_first(cloud, compute, port, monkeypatch):
    interfaces = f"/v2.1/servers/{port['device_id']}/os-interface"
    made = cloud.demo.post(interfaces, {"interfaceAttachment": {"net_id": compute.network_id}}).json()
    assert cloud.demo.delete(f"{V2}/ports/{made['interfaceAttachment']['port_id']}").status_code == 204
    assert compute.act(port["device_id"], "lock").ok
    refused(cloud.demo.delete(port["path"]), 409, "locked")
    assert compute.act(port["device_id"], "unlock").ok
    with compute.away(), monkeypatch.context() as patch:
        patch.setattr(port_removal, "WAIT_S", 0.1)
        refused_as(cloud.demo.delete(port["path"]), 409, "PortInUse")
        assert cloud.demo.get(port["path"]).json()["port"]["fixed_ips"] == port["fixed_ips"]
    assert cloud.demo.delete(port["path"]).status_code == 204
    assert cloud.demo.get(port["path"]).status_code == 404
    assert cloud.demo.get(interfaces).json() == {"interfaceAttachments": []}
    wait_until(lambda: not at_host(compute, port))


@pytest.mark.covers("S296", "S301", "S307", "S309")
def test_a_server_has_what_it_asked_for_and_the_default_group_before_it_is_active(cloud, compute):
    (first, _), (second, _) = make_inside(cloud.demo, "10.61.0.0/24"), make_inside(cloud.demo, "10.62.0.0/24")
    given = make_port(cloud.demo, {"id": compute.network_id})
    asked = [{"uuid": first["id"]}, {"uuid": second["id"], "fixed_ip": "10.62.0.77"}, {"port": given["id"]}]
    with compute.held("start") as waiting:
        server = compute.boot("asking", networks=asked, wait=False)
        assert waiting.wait(30)
        shown = cloud.demo.get(f"/v2.1/servers/{server}").json()["server"]
    has = {one["addr"] for each in shown["addresses"].values() for one in each}
    assert (shown["status"], has) == ("BUILD", {"10.61.0.2", "10.62.0.77", given["fixed_ips"][0]["ip_address"]})
    assert {one["name"] for one in compute.wait(server, "ACTIVE")["security_groups"]} == {"default"}
    cloud.demo.delete(f"/v2.1/servers/{server}")
    compute.wait(server, "gone")
    assert make_port(cloud.demo, second, fixed_ips=[{"ip_address": "10.62.0.77"}])
