"""One endpoint for the servers of two cells and of a cell below one of them."""

import base64
import socket
import ssl
from functools import partial
from urllib.parse import urlsplit

import gevent
import pytest
from cell_tree import VERSION, ok, tree_of
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from served import Clients, client_env

from nova0 import websocket
from nova0.config import CONF
from nova0.controller.api import sessions
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from tests.api.identity_requests import member
from tests.stock_client import clients_bin
from tests.viewers import Viewer
from tests.waiting import wait_until

NOWHERE = "11111111-2222-4333-8444-555555555555"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top", west="top", shop="east") as made:
        yield made


def make_network(demo, region, cidr="10.9.0.0/24"):
    root = f"{region}/network/v2.0"
    id = ok(demo.post(f"{root}/networks", {"network": {"name": "lab"}}), 201)["network"]["id"]
    ok(demo.post(f"{root}/subnets", {"subnet": {"network_id": id, "cidr": cidr, "ip_version": 4}}), 201)
    return id


def make_volume(demo, region, **more):
    root = f"{region}/volume/v3/volumes"
    id = ok(demo.post(root, {"volume": {"size": 1} | more}), 202)["volume"]["id"]
    wait_until(lambda: ok(demo.get(f"{root}/{id}"))["volume"]["status"] == "available")
    return id


@pytest.mark.covers("S013", "S100", "S165", "S210", "S328", "S329", "S331", "S334", "S214")
@pytest.mark.postgresql
def test_a_server_runs_in_exactly_one_site_and_the_parent_lists_all(tree):
    zones = ok(tree.top.demo.get("/v2.1/os-availability-zone"))["availabilityZoneInfo"]
    assert [(one["zoneName"], one["zoneState"]["available"]) for one in zones] == [
        ("east", True),
        ("east/shop", True),
        ("west", True),
    ]
    ids = {zone: tree.boot(zone, name=zone, metadata={"a": "b"}, tags=["t"]) for zone in ("west", "east/shop")}
    assert [tree.sites_of(id) for id in ids.values()] == [["west"], ["shop"]]
    listed = {one["id"]: one for one in ok(tree.top.demo.get("/v2.1/servers/detail", version=VERSION))["servers"]}
    for zone, id in ids.items():
        server = listed[id]
        assert (server["name"], server["OS-EXT-AZ:availability_zone"], server["status"]) == (zone, zone, "ACTIVE")
        assert (server["metadata"], server["tags"]) == ({"a": "b"}, ["t"])
        assert (server["flavor"]["original_name"], server["image"]["id"]) == ("m1.nano", tree.image_id)
        assert server["security_groups"] == [{"name": "default"}] and server["hostId"]
        [[address]] = server["addresses"].values()
        assert id in tree.top.demo.get(f"/v2.1/servers?ip=^{address['addr']}$").text
        assert tree.top.stranger.get(f"/v2.1/servers/{id}").status_code == 404
        assert tree.act(id, "os-stop", http=tree.top.stranger).status_code == 404
        ok(tree.top.demo.delete(f"/v2.1/servers/{id}"), 204)
        tree.wait(id, "gone")
        assert tree.sites_of(id) == []


def test_actions_reach_a_server_two_levels_down(tree):
    demo, id = tree.top.demo, tree.boot("east/shop")
    answer = tree.act(id, "os-stop")
    ok(answer, 202)
    assert tree.show(id)["OS-EXT-STS:task_state"] or tree.show(id)["status"] == "SHUTOFF"
    tree.wait(id, "SHUTOFF")
    history = f"/v2.1/servers/{id}/os-instance-actions/{answer.headers['X-OpenStack-Request-Id']}"
    assert ok(demo.get(history))["instanceAction"]["action"] == "stop"
    assert "vm_state stopped" in ok(tree.act(id, "os-stop"), 409)["conflictingRequest"]["message"]
    ok(tree.act(id, "os-start"), 202)
    tree.wait(id, "ACTIVE")
    assert "output" in ok(tree.act(id, "os-getConsoleOutput", {}))
    renamed = ok(demo.put(f"/v2.1/servers/{id}", {"server": {"name": "new"}}, version=VERSION))["server"]
    assert (renamed["name"], renamed["flavor"]["original_name"]) == ("new", "m1.nano")
    assert renamed["links"][0]["href"] == f"{tree.top.url}/v2.1/servers/{id}"
    ok(demo.put(f"/v2.1/servers/{id}/metadata", {"metadata": {"links": "http://example.org/x"}}))
    assert ok(demo.get(f"/v2.1/servers/{id}/metadata")) == {"metadata": {"links": "http://example.org/x"}}
    assert (tree.show(id)["name"], tree.show(id)["metadata"]) == ("new", {"links": "http://example.org/x"})
    assert "administrator of that site" in tree.act(id, "os-resetState", {"state": "error"}, tree.top.admin).text
    assert tree.act(id, "os-start", http=tree.top.reader).status_code == 403


def test_unsupported_requests_are_refused_and_name_the_cell(tree):
    id = tree.boot("west")
    backup = tree.act(id, "createBackup", {"name": "daily", "backup_type": "daily", "rotation": 1})
    unpin = tree.top.demo.put(f"/v2.1/servers/{id}", {"server": {"pinned_availability_zone": None}}, version="2.104")
    for answer in (backup, unpin):
        assert answer.status_code == 501 and "cell west" in answer.text


def test_soft_delete_does_not_keep_a_server_in_a_cell(tree, request):
    id = tree.boot("west")
    CONF.set_override("reclaim_instance_interval", 3600)
    request.addfinalizer(lambda: CONF.clear_override("reclaim_instance_interval"))
    ok(tree.top.demo.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone")
    assert tree.sites_of(id) == []


def test_an_administrators_lock_applies_in_a_cell(tree):
    id = tree.boot("west")
    ok(tree.act(id, "lock", http=tree.top.admin), 202)
    ok(tree.act(id, "unlock"), 403)
    ok(tree.top.demo.delete(f"/v2.1/servers/{id}"), 409)
    ok(tree.act(id, "os-stop"), 409)
    ok(tree.top.admin.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone")


def test_the_key_and_the_user_data_reach_the_guest(tree):
    key = ed25519.Ed25519PrivateKey.generate().public_key()
    text = key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()
    ok(tree.top.demo.post("/v2.1/os-keypairs", {"keypair": {"name": "mine", "public_key": text}}))
    id = tree.boot("east/shop", key_name="mine", user_data=base64.b64encode(b"hello").decode())
    instance = tree.hosts["shop"].records.get(id).instance
    assert (instance.keypair.public_key, base64.b64decode(instance.user_data)) == (text, b"hello")


@pytest.mark.covers("S088")
def test_resize_and_rebuild_copy_what_they_need_and_the_quota_counts_all_cells(tree):
    user, admin = tree.top.new_user("ann", "small", "member"), tree.top.admin
    ok(admin.put(f"/v2.1/os-quota-sets/{user.project_id}", {"quota_set": {"instances": 2, "ram": 200}}))
    first, _ = tree.boot("east/shop", user), tree.boot("west", user)
    assert "Quota exceeded for instances" in tree.request("east", user).text
    assert "Quota exceeded for ram" in tree.act(first, "resize", {"flavorRef": "1"}, user).text
    ok(tree.act(first, "resize", {"flavorRef": "84"}, user), 202)
    assert tree.wait(first, "VERIFY_RESIZE", user)["flavor"]["original_name"] == "m1.micro"
    ok(tree.act(first, "confirmResize", None, user), 204)
    tree.wait(first, "ACTIVE", user)
    assert tree.sites_of(first) == ["shop"]
    assert ok(user.get("/v2.1/limits"))["limits"]["absolute"]["totalRAMUsed"] == 192
    image_id = tree.add_image()
    ok(tree.act(first, "rebuild", {"imageRef": image_id}, user), 202)
    assert tree.wait(first, "ACTIVE", user)["image"]["id"] == image_id
    ok(admin.delete(f"/image/v2/images/{image_id}"), 204)
    wait_until(lambda: tree.clouds["shop"].store.read(lambda: ImageRow.known("id", image_id).deleted_at))


@pytest.mark.postgresql
def test_the_copy_of_a_security_group_follows_its_original(tree):
    demo, root, shop = tree.top.demo, "/network/v2.0", tree.clouds["shop"].store
    web, db = (
        ok(demo.post(f"{root}/security-groups", {"security_group": {"name": name}}))["security_group"]["id"]
        for name in ("web", "db")
    )
    office = ok(demo.post(f"{root}/address-groups", {"address_group": {"addresses": ["192.0.2.0/24"]}}))
    office = office["address_group"]["id"]

    def allow(port, **remote):
        rule = {"security_group_id": web, "direction": "ingress", "protocol": "tcp"} | remote
        rule |= {"port_range_min": port, "port_range_max": port}
        return ok(demo.post(f"{root}/security-group-rules", {"security_group_rule": rule}))["security_group_rule"]["id"]

    def allowed():
        rows = shop.read(lambda: SecurityGroupRuleRow.where("security_group_id = ? AND direction = 'ingress'", web))
        return {(row.port_range_min, row.remote_ip_prefix or row.remote_group_id) for row in rows}

    ssh = allow(22, remote_ip_prefix="10.0.0.0/8")
    id = tree.boot("east/shop", security_groups=[{"name": "web"}])
    assert allowed() == {(22, "10.0.0.0/8")}
    allow(80, remote_group_id=db), allow(443, remote_address_group_id=office)
    ok(demo.delete(f"{root}/security-group-rules/{ssh}"))
    wait_until(lambda: allowed() == {(80, db), (443, "192.0.2.0/24")})
    ok(demo.put(f"{root}/address-groups/{office}/remove_addresses", {"addresses": ["192.0.2.0/24"]}))
    ok(demo.delete(f"{root}/security-groups/{db}"))
    wait_until(lambda: allowed() == set())
    ok(demo.delete(f"{root}/security-groups/{web}"), 409)
    ok(tree.act(id, "removeSecurityGroup", {"name": "web"}), 202)
    ok(demo.delete(f"{root}/security-groups/{web}"), 204)
    wait_until(lambda: shop.read(lambda: SecurityGroupRow.one("id", web)) is None)


def test_a_network_or_a_volume_selects_its_site_and_a_mix_is_refused(tree):
    user = tree.top.new_user("bob", "networks", "member")
    request, boot = partial(tree.request, http=user), partial(tree.boot, http=user)
    shop, west = make_network(user, "/cells/east/cells/shop"), make_network(user, "/cells/west")
    own, volume = make_network(user, ""), make_volume(user, "/cells/west", imageRef=tree.image_id)
    id = boot(networks=[{"uuid": shop, "fixed_ip": "10.9.0.77"}])
    assert (tree.sites_of(id), tree.show(id, user)["addresses"]["lab"][0]["addr"]) == (["shop"], "10.9.0.77")
    root = [{"source_type": "volume", "destination_type": "volume", "uuid": volume, "boot_index": 0}]
    for answer, names in (
        (request(networks=[{"uuid": shop}, {"uuid": west}]), ("cell east/shop", "cell west")),
        (request("west", networks=[{"uuid": own}]), (f"network {own} belongs to this cloud", "cell west")),
        (request("east", imageRef="", block_device_mapping_v2=root), (f"volume {volume} belongs to cell west",)),
        (request(networks=[{"uuid": NOWHERE}]), (f"Network {NOWHERE} could not be found",)),
    ):
        assert all(name in ok(answer, 400)["badRequest"]["message"] for name in names), answer.text
    id = boot(networks=[{"uuid": west}], imageRef="", block_device_mapping_v2=root)
    assert tree.sites_of(id) == ["west"]
    assert tree.show(id, user)["os-extended-volumes:volumes_attached"][0]["id"] == volume
    assert (
        "root disk is a volume"
        in ok(tree.act(id, "createImage", {"name": "x"}, user), 501)["notImplemented"]["message"]
    )


def test_a_region_needs_a_token_and_shows_only_the_callers_project(tree):
    id, root = make_network(tree.top.demo, "/cells/east", "10.8.0.0/24"), "/cells/east/network/v2.0/networks"
    assert tree.top.nobody.get(root).status_code == 401
    assert id in tree.top.reader.get(root).text and id not in tree.top.stranger.get(root).text
    assert tree.top.reader.delete(f"{root}/{id}").status_code == 403
    assert tree.top.demo.get("/cells/north/network/v2.0/networks").status_code == 404
    make_network(tree.top.demo, "/cells/east", "10.7.0.0/24")
    links = ok(tree.top.demo.get(f"{root}?limit=1"))["networks_links"]
    assert links and all(one["href"].startswith(f"{tree.top.url}{root}?") for one in links)
    ok(tree.top.demo.delete(f"{root}/{id}"), 204)


@pytest.mark.covers("S330")
def test_a_server_that_a_local_user_creates_is_found_at_once(tree):
    project_id = tree.top.demo.project_id
    tree.boot("east/shop")
    local = tree.local_user("shop", project_id)
    id = tree.boot(http=local, status=None, name="local", networks="none")
    assert tree.show(id)["name"] == "local"
    assert tree.wait(id, "ACTIVE")["OS-EXT-AZ:availability_zone"] == "east/shop"
    private = tree.boot(http=tree.clouds["shop"].demo, imageRef=tree.add_image(cloud="shop"), networks="none")
    for unknown in (private, NOWHERE, "a-name"):
        assert tree.top.admin.get(f"/v2.1/servers/{unknown}").status_code == 404
    ok(local.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone")


def test_a_snapshot_arrives_in_the_parent_and_boots_in_another_cell(tree):
    image_id = ok(tree.act(tree.boot("east/shop"), "createImage", {"name": "copy"}), 202)["image_id"]
    wait_until(lambda: ok(tree.top.demo.get(f"/image/v2/images/{image_id}"))["status"] == "active")
    assert tree.sites_of(tree.boot("west", imageRef=image_id)) == ["west"]
    for name in ("east", "shop"):
        store = tree.clouds[name].store
        wait_until(lambda store=store: not store.read(lambda: ImageRow.where("name = 'copy' AND deleted_at IS NULL")))


def test_the_stock_client_uses_cells_through_the_parent(tree):
    environment = client_env(tree.top, "demo", "demo") | {"OS_CACERT": tree.top.nobody.ca}
    del environment["OS_REGION_NAME"]  # The client would refuse any other region.
    openstack, in_west = Clients(clients_bin(), environment).openstack, ("--os-region-name", "west")
    assert "east/shop" in openstack("region", "list")
    openstack(*in_west, "network", "create", "office")
    openstack(*in_west, "subnet", "create", "--network", "office", "--subnet-range", "10.6.0.0/24", "office")
    openstack(*in_west, "volume", "create", "--size", "1", "data")
    words = ("--image", tree.image_id, "--flavor", "m1.nano", "--network", "office", "--wait", "cli")
    openstack(*in_west, "server", "create", *words)
    assert openstack("server", "show", "cli", "-f", "value", "-c", "OS-EXT-AZ:availability_zone") == "west"
    openstack(*in_west, "server", "add", "volume", "cli", "data")
    wait_until(lambda: openstack(*in_west, "volume", "show", "data", "-f", "value", "-c", "status") == "in-use")
    assert "office" in openstack("server", "list", "--name", "cli")
    openstack("server", "delete", "--wait", "cli")


def test_a_server_in_a_cell_has_snapshots_and_refuses_shares(tree):
    demo, id = tree.top.demo, tree.boot("east")
    path = f"/nova0/v1/servers/{id}/snapshots"
    snapshot = ok(demo.post(path, {"snapshot": {"name": "one"}}), 202)["snapshot"]
    tree.wait(id, "ACTIVE")
    assert [one["status"] for one in ok(demo.get(path))["snapshots"]] == ["available"]
    ok(demo.post(f"{path}/{snapshot['id']}/restore", {}), 202)
    tree.wait(id, "ACTIVE")
    refusal = demo.post(f"/nova0/v1/servers/{id}/shares", {"share": {"name": "media", "restart": True}})
    assert not refusal.ok and "cell" in refusal.text


def test_a_console_in_a_cell_ends_with_the_users_role_and_with_the_sites_consent(tree, monkeypatch):
    monkeypatch.setattr(sessions, "CHECK_INTERVAL_S", 0.02)
    user, west = member(tree.top), tree.clouds["west"]
    id, serial = tree.boot("west", http=user), {"remote_console": {"protocol": "serial", "type": "serial"}}
    at_site = f"/identity/v3/projects/{user.project_id}"

    def open_viewer(url):
        connection = socket.create_connection(("127.0.0.1", urlsplit(url).port))
        context = ssl.create_default_context(cafile=user.ca)
        return Viewer(url, connection=context.wrap_socket(connection, server_hostname="127.0.0.1"))

    def assert_ends(change):
        url = ok(user.post(f"/v2.1/servers/{id}/remote-consoles", serial, version="2.6"))["remote_console"]["url"]
        with open_viewer(url) as viewer:
            viewer.send(b"x")
            assert viewer.read(1) == b"x"
            change()
            with gevent.Timeout(20), pytest.raises(OSError, match=r"has ended|closed"):
                viewer.read(1)
        with pytest.raises(websocket.Refused):
            open_viewer(url)

    assert_ends(lambda: ok(west.admin.patch(at_site, {"project": {"enabled": False}})))
    ok(west.admin.patch(at_site, {"project": {"enabled": True}}))
    assert_ends(lambda: ok(tree.top.admin.patch(f"/identity/v3/users/{user.user_id}", {"user": {"enabled": False}})))
    ok(tree.top.admin.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone", http=tree.top.admin)


def test_the_parent_records_what_it_forwards_and_the_cell_has_the_outcome(tree):
    def last(http, count):
        return [(one["action"], one["result"]) for one in ok(http.get(f"/nova0/v1/activity?limit={count}"))["activity"]]

    id = tree.boot("west", name="logged", networks="none")
    ok(tree.act(id, "os-stop"), 202)
    tree.wait(id, "SHUTOFF")
    ok(tree.top.demo.post("/cells/west/network/v2.0/networks", {"network": {"name": "far"}}), 201)
    expected = [("network.create", "done"), ("server.stop", "forwarded"), ("server.cell_boot", "done")]
    assert last(tree.top.demo, 3) == expected
    assert last(tree.clouds["west"].admin, 2) == [("network.create", "done"), ("server.stop", "done")]
