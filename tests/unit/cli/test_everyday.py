"""The LAN, exposed ports, networks, flavors and rebalancing, on an ephemeral cloud with three hosts."""

import json
import os
import subprocess
import sys

import pytest

from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.testing import EphemeralCloud
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def started():
    with EphemeralCloud(hosts=3) as cloud:
        yield cloud


@pytest.fixture
def nova0(started, tmp_path):
    """Run a command line. With --json it returns the document, and otherwise the output."""
    started.reset()
    own = {"HOME": str(tmp_path), "NOVA0_STATE_PATH": str(tmp_path / "state")}
    environment = os.environ | own | {"OS_CLIENT_CONFIG_FILE": started.environment["OS_CLIENT_CONFIG_FILE"]}

    def run(line, code=0):
        words = [sys.executable, "-m", "nova0.cli.main", *line.split()]
        done = subprocess.run(words, env=environment, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads(done.stdout) if "--json" in line else " ".join((done.stdout + done.stderr).split())

    return run


def session(started, name):
    cloud = Cloud(started.settings(name))
    cloud.sign_in()
    return cloud


@pytest.fixture
def demo(started, nova0):
    return session(started, "nova0")


@pytest.fixture
def admin(started, nova0):
    return session(started, "nova0-admin")


@pytest.fixture
def without_lan(nova0, demo):
    assert "router router uses the LAN" in nova0("network lan --rm", code=1)
    [router], [subnet] = listed(demo, "routers"), [one for one in listed(demo, "subnets") if one["enable_dhcp"]]
    demo.ask("PUT", "network", f"/routers/{router['id']}/remove_router_interface", json={"subnet_id": subnet["id"]})
    demo.delete("network", f"/routers/{router['id']}")
    nova0("network lan --rm")


def listed(cloud, kind):
    return cloud.get("network", f"/{kind}")[kind.replace("-", "_")]


def own_rules(cloud):
    """Return the rules of every security group but the default one, by the group's name."""
    return {
        group["name"]: sorted(
            (one["port_range_min"] or 0, one["remote_ip_prefix"]) for one in group["security_group_rules"]
        )
        for group in listed(cloud, "security-groups")
        if group["name"] != "default"
    }


@pytest.mark.usefixtures("without_lan")
def test_a_lan_address_comes_and_goes_with_its_server(nova0, demo):
    assert "not set up" in nova0("launch tiny early --lan", code=1)
    assert nova0("network lan 192.0.2.200-202 --json")["free"] == 3
    web = nova0("launch tiny web --lan --json")
    assert web["lan_address"] == "192.0.2.201"
    assert own_rules(demo) == {f"server-{web['id']}": [(0, "192.0.2.0/24")]}
    nova0("network add backend")
    nova0("launch tiny db --network backend")
    assert nova0("expose db --lan --json") == nova0("expose db --lan --json")
    assert len(listed(demo, "routers")) == 1

    assert "All LAN addresses are in use" in nova0("launch tiny late --lan", code=1)
    assert {one["name"] for one in nova0("ps --json") if one["task"] != "deleting"} == {"web", "db"}
    assert "still in use (2)" in nova0("network lan --rm", code=1)
    assert nova0("network lan 192.0.2.200-192.0.2.209 --json")["free"] == 7

    nova0("expose db --lan --rm")
    assert "has no LAN address" in nova0("expose db --lan --rm", code=1)
    assert "used by 1 server" in nova0("network rm backend", code=1)
    nova0("rm web db")
    assert not listed(demo, "floatingips") and not own_rules(demo)
    nova0("network rm backend")
    nova0("network lan --rm")
    assert not listed(demo, "routers") and [one["name"] for one in nova0("network --json")] == ["private"]


@pytest.mark.usefixtures("without_lan")
def test_an_administrator_connects_the_network_of_another_project(nova0, demo, admin):
    nova0("network lan 192.0.2.200-209")
    [private] = [one for one in listed(demo, "networks") if one["name"] == "private"]
    image, flavor = admin.get("image", "/images")["images"][0]["id"], nova0("flavor --json")[0]["id"]
    wanted = {"name": "tool", "imageRef": image, "flavorRef": flavor, "networks": [{"uuid": private["id"]}]}
    server_id = admin.post("compute", "/servers", {"server": wanted})["server"]["id"]
    wait_until(lambda: admin.get("compute", f"/servers/{server_id}")["server"]["status"] == "ACTIVE", "it runs")
    admin.post("nova0", f"/servers/{server_id}/lan", None)
    assert [one["project_id"] for one in listed(admin, "routers")] == [demo.project_id]
    assert [one["project_id"] for one in listed(admin, "floatingips")] == [admin.project_id]


@pytest.mark.usefixtures("without_lan")
def test_bad_lan_settings_create_nothing(nova0, demo, admin):
    assert "such as 192.168.1.200-" in nova0("network lan 192.0.2.0/24", code=2)
    for wanted, message in (
        ({"first": "192.0.2.9", "last": "192.0.2.1"}, "comes before"),
        ({"first": "192.0.2.9", "last": "192.0.3.1"}, "not a usable address"),
        ({"first": "127.0.0.1", "last": "127.0.0.9"}, "address of the host"),
        ({"first": "224.0.0.1", "last": "224.0.0.9"}, "cidr"),
        ({"first": "x", "last": "192.0.2.1"}, "not an IPv4 address"),
        ({"first": "192.0.2.1", "last": "192.0.2.9", "cidr": "::/0"}, "not an IPv4 subnet"),
        ({"first": "192.0.2.1", "dhcp": True}, "either"),
        ({}, "either"),
        ({"dhcp": True}, "no host can bridge"),
    ):
        with pytest.raises(Failure, match=message):
            admin.post("nova0", "/lan", {"lan": wanted})
    with pytest.raises(Failure, match="needs the role admin"):
        demo.post("nova0", "/lan", {"lan": {"first": "192.0.2.1", "last": "192.0.2.9"}})
    assert [one["name"] for one in listed(admin, "networks")] == ["private"]


def test_a_floating_ip_that_the_user_allocated_is_kept(nova0, demo):
    server = nova0("launch tiny web --json")["id"]
    [port] = demo.get("network", "/ports", device_id=server)["ports"]
    wanted = {"floating_network_id": nova0("network lan --json")["network_id"], "port_id": port["id"]}
    address = demo.post("network", "/floatingips", {"floatingip": wanted})["floatingip"]["floating_ip_address"]
    assert nova0("expose web --lan --json")["lan_address"] == address
    nova0("rm web")
    assert [one["floating_ip_address"] for one in listed(demo, "floatingips")] == [address]


def test_expose_adds_and_removes_a_rule_for_that_server_alone(nova0, demo, admin):
    web, other = (nova0(f"launch tiny {name} --json")["id"] for name in ("web", "other"))
    default = listed(demo, "security-groups")
    nova0("expose web 22")
    assert not own_rules(demo)
    assert [nova0(f"expose web {port} --json")["blocked"] for port in (80, 443)] == [None, None]
    [(name, [(first, source), (second, _)])] = own_rules(demo).items()
    assert (name, first, second) == (f"server-{web}", 80, 443) and source.endswith(".1/32")
    plain = demo.post("nova0", "/exposed-ports", {"exposed_port": {"server_id": other, "port": 80}})["exposed_port"]
    assert "--dst-port 80" in plain["blocked"]

    nova0("expose web 80 --rm")
    assert own_rules(demo) == {name: [(443, source)]}
    nova0("expose web --rm")
    assert listed(demo, "security-groups") == default

    admin.ask("PUT", "network", f"/quotas/{demo.project_id}", json={"quota": {"security_group": 1}})
    assert "is blocked" in nova0("expose web 80")


def test_flavors_and_networks_are_managed(nova0, demo):
    added = nova0("flavor add big --cpus 4 --memory 8G --disk 80G --json")
    assert added in nova0("flavor --json") and (added["vcpus"], added["ram"], added["disk"]) == (4, 8192, 80)
    assert "--disk" in nova0("flavor add half --cpus 1 --memory 1G", code=2)
    assert "did you mean" in nova0("flavor rm bigg", code=1)
    assert nova0("flavor rm big --json") == added and "big" not in nova0("flavor")

    nova0("network add narrow 10.9.0.0/31", code=1)
    assert "already exists" in nova0("network add private", code=1)
    assert [(one["name"], one["type"]) for one in nova0("network --json")] == [
        ("private", "private"),
        ("public", "lan"),
    ]


def test_rebalance_moves_servers_only_when_confirmed(nova0, demo, admin):
    # A fake guest uses 40 to 60 % of its memory. If the locked one used the most, a second move could be correct.
    nova0("flavor add big --cpus 8 --memory 72G --disk 1G")
    nova0("flavor add medium --cpus 8 --memory 48G --disk 1G")
    admin.ask("PUT", "compute", f"/os-quota-sets/{demo.project_id}", json={"quota_set": {"cores": -1, "ram": -1}})
    sizes = {"a": "big", "b": "big", "locked": "medium"}
    ids = {name: nova0(f"launch tiny {name} --flavor {size} --host fake1 --json")["id"] for name, size in sizes.items()}
    demo.post("compute", f"/servers/{ids['locked']}/action", {"lock": None})
    nova0("drain fake3")
    first, second, third = nova0("hosts --json")
    assert first["memory_used_mb"] > 70_000 and first["cpu_percent"] > 0 and first["allocated"]["vcpus"] == 24
    assert (second["memory_used_mb"], third["status"]) == (0, "disabled")

    assert "nothing was moved" in nova0("rebalance")
    assert {one["host"] for one in nova0("ps --json")} == {"fake1"}
    [move] = nova0("rebalance --yes --json")["moves"]
    hosts = {one["name"]: one["host"] for one in nova0("ps --json")}
    assert move["done"] and hosts[move["server_name"]] == "fake2" and hosts["locked"] == "fake1"
    with pytest.raises(Failure, match="needs the role admin"):
        demo.get("nova0", "/hosts")


def test_a_member_changes_only_its_own_unlocked_servers(nova0, demo, admin):
    image, flavor = admin.get("image", "/images")["images"][0]["id"], nova0("flavor --json")[0]["id"]
    wanted = {"name": "theirs", "imageRef": image, "flavorRef": flavor, "networks": "auto"}
    theirs = admin.post("compute", "/servers", {"server": wanted})["server"]["id"]
    rule = {"rule": {"protocol": "icmp", "remote_ip_prefix": "0.0.0.0/0"}}
    for method, path, body in (("POST", "lan", None), ("DELETE", "lan", None), ("POST", "firewall-rules", rule)):
        with pytest.raises(NotFound):
            demo.ask(method, "nova0", f"/servers/{theirs}/{path}", json=body)
    with pytest.raises(NotFound):
        demo.get("nova0", f"/servers/{theirs}/metrics", live="true")
    for path in ("/join-tokens", "/schedule/rebalance"):
        with pytest.raises(Failure, match="needs the role admin"):
            demo.post("nova0", path, {})
    own = nova0("launch tiny own --json")["id"]
    demo.post("compute", f"/servers/{own}/action", {"lock": None})
    assert "is locked" in nova0("expose own --lan", code=1)


def test_a_reset_empties_every_host(nova0, started):
    for host in ("fake1", "fake2", "fake3"):
        nova0(f"launch tiny on-{host} --host {host}")
    assert all(one["memory_used_mb"] for one in nova0("hosts --json"))
    started.reset()
    assert [(one["servers"], one["memory_used_mb"]) for one in nova0("hosts --json")] == [(0, 0)] * 3
