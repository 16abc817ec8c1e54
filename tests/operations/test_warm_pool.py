"""Tests how the controller builds, hands out and replaces spares. tests/vm/test_instant_cloud.py uses real guests."""

import base64
import json

import gevent
import pytest

from nova0.controller.compute import warm_pool
from nova0.controller.db.base_table import declared
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.network.exposure import ExposedPortRow
from nova0.objects.instant import SERVER_PROPERTY, SPARE
from tests.operations.client import HOST
from tests.operations.test_workflows import ended, start

INSTANT = {SERVER_PROPERTY: "true"}
USER_DATA = base64.b64encode(b"#!/bin/sh\n").decode()


@pytest.fixture(autouse=True)
def _short_delay(monkeypatch):
    monkeypatch.setattr(warm_pool, "REFILL_DELAY_S", 0.01)


def add_spare(world, **more):
    asked = world.create(name="spare", metadata={SERVER_PROPERTY: SPARE}, **more)
    assert asked.status == 202, asked
    assert world.rested(asked.server)["status"] == "SHUTOFF"
    return asked.server


def spares(world):
    world.wait_idle()
    query = "SELECT uuid FROM instance WHERE name = 'spare' AND vm_state = 'stopped' AND deleted_at IS NULL"
    return [uuid for (uuid,) in world.sql(query)]


def new_group(world, name):
    answer = world.request("POST", "/network/v2.0/security-groups", {"security_group": {"name": name}})
    return answer.json()["security_group"]["id"]


@pytest.mark.postgresql
def test_a_request_takes_a_spare_and_the_pool_gets_a_replacement(world):
    spare = add_spare(world)
    before = world.show(spare)
    assert world.guests(before[HOST])[spare]["boots"] == 0
    server = world.boot(name="Web 1", metadata=INSTANT | {"a": "b"}, user_data=USER_DATA, tags=["t"], description="d")
    shown = world.show(server)
    assert server == spare and shown["addresses"].keys() == before["addresses"].keys()
    assert [shown[name] for name in ("name", "tags", "description")] == ["Web 1", ["t"], "d"]
    known = world.machines[shown[HOST]].guests.records.get(server).instance
    assert (known.hostname, known.user_data, known.metadata) == ("web-1", USER_DATA, INSTANT | {"a": "b"})
    [replacement] = map(world.show, spares(world))
    assert (replacement["metadata"], replacement["tags"]) == ({SERVER_PROPERTY: SPARE}, [])
    assert replacement["OS-EXT-SRV-ATTR:user_data"] is replacement["description"] is None


@pytest.mark.postgresql
def test_concurrent_requests_never_get_the_same_spare(world):
    pool = {add_spare(world), add_spare(world)}
    requests = [gevent.spawn(world.create, metadata=INSTANT) for _ in range(4)]
    servers = {one.get().server for one in requests}
    assert len(servers) == 4 and pool < servers
    assert {world.rested(one)["status"] for one in servers} == {"ACTIVE"}
    assert len(spares(world)) == 2


def test_a_request_that_differs_from_the_spare_leaves_it_alone(world):
    spare, group = add_spare(world, host="lab1"), new_group(world, "other")
    for difference in (
        {"metadata": {}},
        {"flavorRef": world.flavors[1]},
        {"networks": "none"},
        {"host": "lab2"},
        {"security_groups": [{"name": group}]},
        {"config_drive": True},
        {"min_count": 2, "max_count": 2},
    ):
        server = world.boot(**{"metadata": INSTANT, "host": "lab1"} | difference)
        assert server != spare and spares(world) == [spare], difference
        world.history.clear()  # The checker expects one server for each request.
        world.do(server, "forceDelete")
    [port] = world.request("GET", f"/network/v2.0/ports?device_id={spare}").json()["ports"]
    assert world.request("PUT", f"/network/v2.0/ports/{port['id']}", {"port": {"security_groups": [group]}}).ok
    assert world.boot(metadata=INSTANT, host="lab1") != spare
    assert world.boot(metadata=INSTANT, host="lab1", security_groups=[{"name": group}]) == spare


def test_a_spare_of_another_project_is_not_taken(world):
    spare = add_spare(world, networks="none")
    read, own, other = world.store.read, world.show(spare)["tenant_id"], "0" * 32
    spec = read(lambda: InstanceRow.known("uuid", spare).spec)
    assert read(lambda: warm_pool.find(other, spec, INSTANT)) is None
    assert read(lambda: warm_pool.find(own, spec, INSTANT)).uuid == spare


@pytest.mark.parametrize(
    ("setting", "named"),
    [({"user_data": USER_DATA}, "user data"), ({"config_drive": True}, "a config drive")],
)
def test_a_spare_with_a_setting_that_it_cannot_use_is_refused(world, setting, named):
    asked = world.create(metadata={SERVER_PROPERTY: SPARE}, **setting)
    assert asked.status == 400 and named in json.dumps(asked.body)


def test_a_spare_cannot_be_started_and_a_server_cannot_become_a_spare(world):
    asked = world.act(add_spare(world), "os-start")
    assert asked.status == 409 and "warm pool" in json.dumps(asked.body)
    answer = world.request("POST", f"/v2.1/servers/{world.boot()}/metadata", {"metadata": {SERVER_PROPERTY: SPARE}})
    assert answer.status_code == 400 and "only when a server is created" in answer.text


def test_a_request_needs_quota_for_the_replacement_of_its_spare(world):
    spare = add_spare(world)
    path = f"/v2.1/os-quota-sets/{world.show(spare)['tenant_id']}"
    limit = world.request("GET", path).json()["quota_set"]["instances"]
    assert world.request("PUT", path, {"quota_set": {"instances": 1}}).ok
    try:
        assert world.create(metadata=INSTANT).status == 403
    finally:
        assert world.request("PUT", path, {"quota_set": {"instances": limit}}).ok
    assert world.boot(metadata=INSTANT) == spare


def test_a_drain_deletes_the_spares_of_its_host(world):
    spare = add_spare(world, host="lab1")
    assert ended(world, start(world, "drain", {"host": "lab1"}))["status"] == "done"
    assert world.rested(spare)["status"] == "gone"


def created(world, path, **body):
    answer = world.request("POST", path, body)
    assert answer.ok, answer.text
    [resource] = answer.json().values()
    return resource["id"]


def is_offered(world, spare):
    row = world.store.read(lambda: InstanceRow.known("uuid", spare))
    return world.store.read(lambda: warm_pool.find(row.project_id, row.spec, INSTANT)) is not None


def test_a_spare_is_skipped_while_its_port_differs_from_a_new_one(world):
    spare = add_spare(world)
    [port] = world.request("GET", f"/network/v2.0/ports?device_id={spare}").json()["ports"]
    policy = created(world, "/network/v2.0/qos/policies", policy={"name": "slow"})
    [fixed] = port["fixed_ips"]
    for name, value in [
        ("admin_state_up", False),
        ("allowed_address_pairs", [{"ip_address": "10.9.3.9"}]),
        ("fixed_ips", [fixed, {"subnet_id": fixed["subnet_id"]}]),
        ("qos_policy_id", policy),
        ("name", "mine"),
    ]:
        assert world.request("PUT", f"/network/v2.0/ports/{port['id']}", {"port": {name: value}}).ok, name
        assert not is_offered(world, spare), name
        assert world.request("PUT", f"/network/v2.0/ports/{port['id']}", {"port": {name: port[name]}}).ok
        assert is_offered(world, spare), name
    option = {"extra_dhcp_opts": [{"opt_name": "domain-name", "opt_value": "example.org"}]}
    assert world.request("PUT", f"/network/v2.0/ports/{port['id']}", {"port": option}).ok
    assert world.boot(metadata=INSTANT) != spare


def test_a_spare_is_skipped_while_another_resource_refers_to_it(world):
    root = "/network/v2.0"
    public = created(world, f"{root}/networks", network={"name": "public", "router:external": True})
    created(world, f"{root}/subnets", subnet={"network_id": public, "ip_version": 4, "cidr": "203.0.113.0/24"})
    router = created(world, f"{root}/routers", router={"external_gateway_info": {"network_id": public}})
    spare = add_spare(world)
    [port] = world.request("GET", f"{root}/ports?device_id={spare}").json()["ports"]
    interface = {"subnet_id": port["fixed_ips"][0]["subnet_id"]}
    assert world.request("PUT", f"{root}/routers/{router}/add_router_interface", interface).ok
    address = created(world, f"{root}/floatingips", floatingip={"floating_network_id": public})
    forwarding = {"internal_port_id": port["id"], "internal_ip_address": port["fixed_ips"][0]["ip_address"]}
    forwarding |= {"internal_port": 22, "external_port": 22, "protocol": "tcp"}
    for path, body in [
        (f"{root}/floatingips", {"floatingip": {"floating_network_id": public, "port_id": port["id"]}}),
        (f"{root}/floatingips/{address}/port_forwardings", {"port_forwarding": forwarding}),
        ("/nova0/v1/backup-plans", {"backup_plan": {"server_id": spare, "period": "daily", "rotation": 1}}),
    ]:
        id = created(world, path, **body)
        assert not is_offered(world, spare), path
        assert world.request("DELETE", f"{path}/{id}").ok
        assert is_offered(world, spare), path
    assert world.request("DELETE", f"{root}/floatingips/{address}").ok
    assert world.request("PUT", f"{root}/routers/{router}/remove_router_interface", interface).ok
    assert world.request("DELETE", f"{root}/routers/{router}").ok
    assert world.request("DELETE", f"{root}/networks/{public}").ok
    exposed = {"project_id": port["project_id"], "server_id": spare, "port": 22, "host": "lab1", "host_port": 20022}
    row = world.store.write(lambda: ExposedPortRow.create(**exposed))  # The API would open a socket.
    assert not is_offered(world, spare)
    world.store.write(row.delete_instance)


def test_every_table_that_can_refer_to_a_spare_is_checked():
    """Add a new table to warm_pool.REFERENCES, or list it here if a spare cannot pass its rows on to a new server."""
    harmless = {"port_binding", "fixed_address", "router_interface", "vpn", "console_token", "parent_request"}
    # Only a launched server is backed up, and a spare has no volumes.
    harmless |= {"restore_point", "volume_backup", "volume_snapshot"}
    columns = {(table, name) for table in declared() for name in ("server_id", "port_id") if name in table._meta.fields}
    assert {table._meta.table_name for table, _ in columns - set(warm_pool.REFERENCES)} == harmless
