"""A purge deletes everything of a project at every site, or it refuses before it changes anything."""

import uuid

import pytest
from cell_tree import ok, tree_of
from test_cells import NOWHERE, make_network, make_volume

from nova0.controller.cells.parent import projects as cell_projects
from nova0.controller.cells.parent.client import UPLINK, CellRefusal, Link
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.identity.class_list import CLASS
from nova0.controller.volume.operations.delete import Delete
from nova0.controller.workflows import purge
from nova0.mesh.errors import StoreMismatch
from tests.unit.host.lab import kill_host
from tests.waiting import wait_until

NETWORK = "/network/v2.0"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("purge"), east="top", shop="east") as made:
        made.add_host("top")
        yield made


def tenant(tree, role="member"):
    return tree.top.new_user(name := uuid.uuid4().hex, name, role)


def create(http, path, key, **values):
    return ok(http.post(f"{NETWORK}/{path}", {key: values}))[key]["id"]


def subnet_of(http, network):
    return ok(http.get(f"{NETWORK}/networks/{network}"))["network"]["subnets"][0]


def start(tree, owner, kind="purge"):
    return tree.top.admin.post(f"/nova0/v1/operations/{kind}", {"project_id": owner.project_id})


def complete(tree, owner, kind="purge"):
    ended(tree, start(tree, owner, kind))


def ended(tree, started):
    path = f"/nova0/v1/operations/{ok(started)['operation']['id']}"
    wait_until(lambda: ok(tree.top.admin.get(path))["operation"]["status"] != "running")
    assert ok(tree.top.admin.get(path))["operation"]["error"] is None


def count(cloud, table, owner, column="project_id"):
    query = f"SELECT count(*) FROM {table} WHERE {column} = ?"
    return cloud.store.read(lambda: DATABASE.rows(query, (owner.project_id,)))[0][0]


def share(http, network, other):
    policy = {"object_type": "network", "object_id": network, "action": "access_as_shared"}
    return create(http, "rbac-policies", "rbac_policy", **policy, target_tenant=other.project_id)


def external(http):
    network = make_network(http, "", "198.51.100.0/24")
    ok(http.put(f"{NETWORK}/networks/{network}", {"network": {"router:external": True}}))
    return network


def boot(tree, http, networks="none"):
    return tree.boot("nova", http, networks=networks)


# Each function makes a resource of `other` depend on one of `owner`, and returns the ID that the refusal must name.
def server_on_network(tree, owner, other):
    share(owner, network := make_network(owner, ""), other)
    return boot(tree, other, [{"uuid": network}])


def router_on_subnet(tree, owner, other):
    router, subnet = create(other, "routers", "router"), subnet_of(owner, make_network(owner, ""))
    ok(other.put(f"{NETWORK}/routers/{router}/add_router_interface", {"subnet_id": subnet}))
    return router


def gateway_on_network(tree, owner, other):
    return create(other, "routers", "router", external_gateway_info={"network_id": external(owner)})


def floating_ip_through_router(tree, owner, other):
    outside, inside = external(other), make_network(other, "")
    router = create(owner, "routers", "router", external_gateway_info={"network_id": outside})
    ok(owner.put(f"{NETWORK}/routers/{router}/add_router_interface", {"subnet_id": subnet_of(other, inside)}))
    port = create(other, "ports", "port", network_id=inside)
    return create(other, "floatingips", "floatingip", floating_network_id=outside, port_id=port)


def port_in_subnet(tree, owner, other):
    network = create(other, "networks", "network")
    create(
        owner, "subnets", "subnet", network_id=network, cidr="10.1.0.0/24", ip_version=4, project_id=owner.project_id
    )
    return create(other, "ports", "port", network_id=network)


def port_through_policy(tree, owner, other):
    share(owner, network := make_network(tree.top.demo, ""), other)
    return create(other, "ports", "port", network_id=network)


def port_in_group(tree, owner, other):
    group = create(owner, "security-groups", "security_group", name="g")
    return create(other, "ports", "port", network_id=make_network(other, ""), security_groups=[group])


def rule_with_address_group(tree, owner, other):
    addresses = create(owner, "address-groups", "address_group", addresses=["10.0.0.0/8"])
    group = create(other, "security-groups", "security_group", name="g")
    rule = {"security_group_id": group, "direction": "ingress", "remote_address_group_id": addresses}
    create(other, "security-group-rules", "security_group_rule", **rule)
    return group


def network_with_qos(tree, owner, other):
    return create(other, "networks", "network", qos_policy_id=create(owner, "qos/policies", "policy", shared=True))


def subnet_from_pool(tree, owner, other):
    pool = create(owner, "subnetpools", "subnetpool", name="p", prefixes=["10.2.0.0/16"], shared=True)
    network = create(other, "networks", "network")
    return create(other, "subnets", "subnet", network_id=network, subnetpool_id=pool, prefixlen=24, ip_version=4)


def server_with_volume(tree, owner, other):
    server, volume = boot(tree, other), make_volume(owner, "")
    ok(other.post(f"/v2.1/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}}))
    wait_until(lambda: ok(owner.get(f"/volume/v3/volumes/{volume}"))["volume"]["status"] == "in-use")
    return server


@pytest.mark.parametrize(
    "use",
    [
        server_on_network,
        router_on_subnet,
        gateway_on_network,
        floating_ip_through_router,
        port_in_subnet,
        port_through_policy,
        port_in_group,
        rule_with_address_group,
        network_with_qos,
        subnet_from_pool,
        server_with_volume,
    ],
)
def test_a_resource_that_another_project_uses_is_named_before_anything_changes(tree, use):
    owner, other = tenant(tree, "admin"), tenant(tree, "admin")
    server, user = boot(tree, owner), use(tree, owner, other)
    for kind in ("purge", "reset"):
        assert user in str(ok(start(tree, owner, kind), 409))
    assert tree.show(server, owner)["status"] == "ACTIVE"
    for one in (owner, other):  # Projects that are purged together are no obstacle to each other.
        ok(tree.top.admin.patch(f"/identity/v3/projects/{one.project_id}", {"project": {CLASS: use.__name__}}))
    ended(tree, tree.top.admin.post("/nova0/v1/operations/purge", {"class": use.__name__}))


def test_what_a_project_has_on_the_resources_of_others_is_deleted(tree):
    owner, admin = tenant(tree, "admin"), tree.top.admin
    network = create(admin, "networks", "network")
    create(
        owner, "subnets", "subnet", network_id=network, cidr="10.1.0.0/24", ip_version=4, project_id=owner.project_id
    )
    share(owner, network, tree.top.demo)
    ok(owner.post("/image/v2/metadefs/namespaces", {"namespace": "Mine"}))
    ok(owner.post("/volume/v3/os-volume-transfer", {"transfer": {"volume_id": make_volume(owner, "")}}))
    flavor = {"id": "own", "name": "own", "ram": 64, "vcpus": 1, "disk": 1, "os-flavor-access:is_public": False}
    ok(admin.post("/v2.1/flavors", {"flavor": flavor}))
    ok(admin.post("/v2.1/flavors/own/action", {"addTenantAccess": {"tenant": owner.project_id}}))
    kind = ok(
        admin.post("/volume/v3/types", {"volume_type": {"name": "own", "os-volume-type-access:is_public": False}})
    )
    kind = f"/volume/v3/types/{kind['volume_type']['id']}"
    ok(admin.post(f"{kind}/action", {"addProjectAccess": {"project": owner.project_id}}))
    complete(tree, owner)
    assert ok(admin.get(f"{NETWORK}/networks/{network}"))["network"]["subnets"] == []
    assert ok(admin.get("/v2.1/flavors/own/os-flavor-access")) == {"flavor_access": []}
    assert ok(admin.get(f"{kind}/os-volume-type-access")) == {"volume_type_access": []}
    ok(admin.get("/image/v2/metadefs/namespaces/Mine"), 404)
    assert [count(tree.top, table, owner) for table in ("rbac_policy", "volume_transfer")] == [0, 0]


@pytest.mark.parametrize("kind", ["purge", "reset"])
def test_the_resources_at_all_sites_are_counted_and_deleted(tree, kind):
    owner, kept = tenant(tree), make_volume(tree.top.demo, "/cells/east")
    tree.boot("east/shop", owner)
    for region in ("/cells/east", "/cells/east/cells/shop"):
        make_volume(owner, region)
    found = tree.top.admin.get(f"/nova0/v1/inventory?project_id={owner.project_id}")
    complete(tree, owner, kind)
    sites = tree.clouds["east"], tree.clouds["shop"]
    assert [count(site, table, owner) for site in sites for table in ("volume", "network")] == [0] * 4
    assert [ok(found)["resources"][name] for name in ("servers", "volumes", "networks")] == [1, 2, 1]
    ok(tree.top.demo.get(f"/cells/east/volume/v3/volumes/{kept}"))
    if kind == "reset":
        tree.boot("east/shop", owner)
    else:
        wait_until(lambda: not any(count(site, "project", owner, "id") for site in sites))


def test_a_project_with_a_volume_in_a_cell_is_not_empty(tree):
    owner = tenant(tree)
    volume, path = make_volume(owner, "/cells/east"), f"/identity/v3/projects/{owner.project_id}"
    assert "1 volumes in cell east" in str(ok(tree.top.admin.delete(path), 409))
    ok(owner.delete(f"/cells/east/volume/v3/volumes/{volume}"))
    ok(tree.top.admin.delete(path))


def test_the_network_that_a_cell_has_allocated_goes_with_the_project(tmp_path):
    with tree_of(tmp_path, east="top") as tree:
        owner, site = tenant(tree), tree.clouds["east"]
        ok(site.admin.put(f"{NETWORK}/networks/{external(site.admin)}", {"network": {"is_default": True}}))
        ok(owner.delete(f"/v2.1/servers/{tree.boot('east', owner)}"))
        assert count(site, "network", owner) == count(site, "router", owner) == 1
        ok(tree.top.admin.delete(f"/identity/v3/projects/{owner.project_id}"))
        wait_until(lambda: not count(site, "project", owner, "id"))
        assert count(site, "network", owner) == count(site, "router", owner) == 0


def test_an_unreachable_cell_is_an_obstacle_only_for_its_projects(tree):
    owner = tenant(tree)
    make_volume(owner, "/cells/east/cells/shop")
    with tree.cut("shop"):
        assert "shop is unreachable" in str(ok(start(tree, owner), 409))
        assert "shop is unreachable" in str(ok(tree.top.admin.delete(f"/identity/v3/projects/{owner.project_id}"), 409))
        complete(tree, tenant(tree))
    complete(tree, owner)


def test_a_purge_waits_for_a_cell_that_fails_after_the_check(tree, monkeypatch):
    owner = tenant(tree)
    make_volume(owner, "/cells/east")
    monkeypatch.setattr(purge, "RETRY_INTERVAL_S", 0.1)
    with tree.cut("east"), monkeypatch.context() as patch:
        patch.setattr(cell_projects, "inventories", lambda *_: {})
        started = start(tree, owner)
        path = f"/nova0/v1/operations/{ok(started)['operation']['id']}"
        wait_until(
            lambda: ok(tree.top.admin.get(path))["operation"]["stage"] == "waiting for the unreachable cell east"
        )
    ended(tree, started)
    assert count(tree.clouds["east"], "volume", owner) == 0


def test_a_deletion_that_a_host_has_refused_is_repeated(tree, monkeypatch):
    """After a promotion, hosts refuse the deletions of a resumed purge until the database is accepted."""
    volume = make_volume(owner := tenant(tree), "")

    def refuse(*_):
        raise StoreMismatch("this host has seen a newer database")

    monkeypatch.setattr(purge, "RETRY_INTERVAL_S", 0.5)
    monkeypatch.setattr(purge, "DELETION_TIMEOUT_S", 10)
    with monkeypatch.context() as patch:
        patch.setattr(Delete, "tell", refuse)
        started = start(tree, owner)
        wait_until(
            lambda: ok(tree.top.admin.get(f"/volume/v3/volumes/{volume}"))["volume"]["status"] == "error_deleting"
        )
    ended(tree, started)


def test_a_cell_without_the_inventory_route_is_named(tree, monkeypatch):
    make_volume(owner := tenant(tree), "/cells/east")
    monkeypatch.setattr(cell_projects, "UPLINK", f"{UPLINK}/absent")
    assert "cell east must be upgraded" in str(ok(start(tree, owner), 409))


def test_a_parent_cannot_count_or_delete_what_a_site_owns(tree):
    site, owner = tree.clouds["east"], tenant(tree)
    for http, region in ((site.demo, ""), (owner, "/cells/east")):
        make_volume(http, region)
    link = Link.to("east", tree.top.store, tree.top.services.state_dir)
    body = {"project_ids": [site.demo.project_id]}
    assert not any(link.call("POST", f"{UPLINK}/inventory", body, dict)["resources"].values())
    wait_until(lambda: link.call("PUT", f"{UPLINK}/purges/{NOWHERE}", body, dict)["is_finished"])
    link.call("DELETE", f"{UPLINK}/projects/{site.demo.project_id}", None, type(None))
    assert count(site, "volume", site.demo) == count(site, "project", site.demo, "id") == 1
    ok(site.admin.put(f"{UPLINK}/purges/{NOWHERE}", body), 403)

    ok(site.admin.patch(f"/identity/v3/projects/{owner.project_id}", {"project": {"enabled": False}}))
    assert "has disabled" in str(ok(start(tree, owner), 409))
    with pytest.raises(CellRefusal, match="has disabled"):
        link.call("PUT", f"{UPLINK}/purges/{uuid.uuid4()}", {"project_ids": [owner.project_id]}, dict)


def test_a_server_on_an_unreachable_host_is_an_obstacle_until_the_host_is_fenced(tmp_path):
    with tree_of(tmp_path) as tree:
        tree.add_host("top")
        owner = tenant(tree)
        server, volume = boot(tree, owner, [{"uuid": make_network(owner, "")}]), make_volume(owner, "")
        ok(owner.post(f"/v2.1/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}}))
        wait_until(lambda: ok(owner.get(f"/volume/v3/volumes/{volume}"))["volume"]["status"] == "in-use")
        kill_host(tree.hosts["top"])
        wait_until(lambda: not tree.top.services.hosts.is_alive("top-host"))
        assert "nova0 fence top-host" in str(ok(start(tree, owner), 409))
        fence = {"host": "top-host", "binary": "nova-compute", "forced_down": True}
        ok(tree.top.admin.put("/v2.1/os-services/force-down", fence, version="2.11"))
        complete(tree, owner)


def test_only_an_administrator_sees_the_inventory_and_its_obstacles_are_limited(tree):
    owner, admin = tenant(tree), tree.top.admin
    ok(admin.post(f"{NETWORK}/ports", {"ports": [{"network_id": make_network(owner, "")}] * 25}))
    obstacles = ok(admin.get(path := f"/nova0/v1/inventory?project_id={owner.project_id}"))["obstacles"]
    assert len(obstacles) == 20 and obstacles[-1] == "there are further obstacles"
    assert [one.get(path).status_code for one in (owner, tree.top.reader)] == [403, 403]
