"""A parent, two cells and a cell below one of them, in network namespaces, on links with 100 ms of delay.

The parent and the cell west have real guests. NOVA0_SEED repeats the faults of a run.
"""

import json
import os
import random
import socket
import ssl
import time
from collections import Counter
from contextlib import ExitStack
from urllib.parse import urlsplit

import gevent
import pytest

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from tests.slow_link import SlowLink
from tests.viewers import Viewer
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
ROUND_TRIP_S = 0.1
FAULTS = 10
MACHINES = {"top": "lab1", "east": "lab2", "west": "lab3", "shop": "lab4"}
PARENTS = {"east": "top", "west": "top", "shop": "east"}


class Sites(Lab):
    """Each machine is a cloud of its own. The test and the links run in the parent's namespace."""

    def start(self):
        self.links, self.admins = {}, {}
        for name, machine in MACHINES.items():
            host, more = self.hosts[machine], ("--fake",) if name in ("east", "shop") else ()
            if name == "west":
                (host.state_dir / "build").symlink_to(self.first.state_dir / "build")
            self.nova0(machine, "up", "--daemon", "--host", machine, "--public", host.address, *more, timeout_s=180)
            self.admins[name] = self.client(name, "nova0-admin")
        for name, parent in PARENTS.items():
            link = SlowLink((self.hosts[MACHINES[name]].address, 8774), ROUND_TRIP_S, self.first.address)
            token, url = self.nova0(MACHINES[name], "cell", "token"), f"https://{self.first.address}:{link.port}"
            self.nova0(MACHINES[parent], "cell", "add", name, "--url", url, said=token)
            self.links[name] = link
        self.demo = self.client("top", "nova0")
        self.nova0("lab1", "manage", "quota", "demo", "instances=-1", "cores=-1", "ram=-1")
        self.wait_until_linked()

    def end(self):
        for machine in self.hosts:
            for path in (self.hosts[machine].state_dir / "log").glob("controller.log"):
                print(f"== {machine}\n{path.read_text()[-3000:]}")
            self.nova0(machine, "destroy", "--force", "--purge", "--yes", check=False, timeout_s=150)

    def client(self, name, entry):
        host = self.hosts[MACHINES[name]]
        cloud = Cloud(clouds.own(host.state_dir, f"https://{host.address}:8774", entry))
        cloud.sign_in()
        return cloud

    def local_user(self, name):
        """Return a session of a site's administrator in the parent's project."""
        admin, project = self.admins[name], self.demo.project_id
        role = admin.get("identity", "/roles", name="member")["roles"][0]["id"]
        admin.ask("PUT", "identity", f"/projects/{project}/users/{admin.user_id}/roles/{role}")
        domain = admin.get("identity", f"/projects/{project}")["project"]["domain_id"]
        user = Cloud(
            admin.entry | {"auth": admin.entry["auth"] | {"project_name": "demo", "project_domain_id": domain}}
        )
        user.sign_in()
        return user

    def link_states(self):
        cells = self.demo.get("nova0", "/cells")["cells"]
        return {site["name"]: site["state"] for cell in cells for site in (cell, *cell["sites"])}

    def wait_until_linked(self):
        wait_until(lambda: self.link_states() == dict.fromkeys(("east", "east/shop", "west"), "up"), self.link_states)

    def create(self, cloud, zone=None, **hints):
        image = cloud.get("image", "/images", name="tiny")["images"][-1]["id"]
        server = {"name": "stream", "imageRef": image, "flavorRef": "84", "networks": "auto"}
        body = {"server": server | ({"availability_zone": zone} if zone else {}), "os:scheduler_hints": hints}
        return cloud.post("compute", "/servers", body)["server"]["id"]

    def at_parent(self):
        return {one["id"]: one["status"] for one in self.demo.pages("compute", "/servers/detail", "servers")}

    def on_hosts(self):
        """Return the ID and the status of each server that a host of some site has for the parent's project."""
        query = {"all_tenants": "1", "project_id": self.demo.project_id}
        found = (
            one
            for admin in self.admins.values()
            for one in admin.pages("compute", "/servers/detail", "servers", **query)
        )
        return [(one["id"], one["status"]) for one in found if one["OS-EXT-SRV-ATTR:host"]]

    def agree(self):
        return sorted(self.at_parent().items()) == sorted(self.on_hosts())


@pytest.fixture(scope="module")
def sites(switch, capability_cache, tiny_image):
    made = Sites(switch, capability_cache, tiny_image.manifest.parent, hosts=4)
    with ExitStack() as stack:
        stack.enter_context(made.first.inside())
        stack.callback(made.end)
        made.start()
        yield made
        for link in made.links.values():
            link.close()
        for machine, host in made.hosts.items():
            assert "Traceback" not in (host.state_dir / "log/controller.log").read_text(), machine


def test_a_real_guest_is_used_and_moved_through_the_parent(sites):
    def run(*words):
        return sites.nova0("lab1", *words, timeout_s=300)

    run("launch", "tiny", "far", "--cell", "west")
    run("exec", "far", "--", "sh", "-c", "echo kept > /root/note; sync")
    assert "nova0-tiny" in run("log", "far") and "west (up)" in run("ps")
    url = run("vnc", "far", "--url").strip()
    assert urlsplit(url).hostname == sites.first.address
    with socket.create_connection((sites.first.address, 8774)) as plain:
        connection = ssl.create_default_context(cafile=sites.demo.entry["cacert"]).wrap_socket(
            plain, server_hostname=sites.first.address
        )
        with Viewer(url, connection=connection) as viewer:
            assert len(set(viewer.picture(*viewer.handshake()))) > 1

    sites.links["west"].cut()
    wait_until(lambda: sites.servers()["far"]["status"] == "UNKNOWN")
    assert "cell west is unreachable" in run("ps") and "Cell west is unreachable" in sites.refusal(
        "lab1", "stop", "far"
    )
    sites.links["west"].heal()
    wait_until(lambda: sites.servers()["far"]["status"] == "ACTIVE")

    for zone, cell in (("nova", None), ("west", "west")):
        run("shelve", "far")
        wait_until(lambda: sites.servers()["far"]["status"] == "SHELVED_OFFLOADED")
        run("unshelve", "far", "--zone", zone)
        assert (sites.servers()["far"]["status"], sites.servers()["far"]["cell"]) == ("ACTIVE", cell)
        read = ("exec", "far", "--", "cat", "/root/note")
        wait_until(lambda read=read: sites.nova0("lab1", *read, check=False, timeout_s=200) == "kept\n", timeout_s=200)
    run("rm", "far")


def test_no_server_is_lost_doubled_or_stuck_while_links_fail(sites):
    seed = int(os.environ.get("NOVA0_SEED", random.randrange(10**6)))
    print(f"\nNOVA0_SEED={seed}")
    faults, requests = random.Random(seed), random.Random(seed + 1)
    living, deleted, counts = {sites.create(sites.demo, "east/shop")}, set(), Counter()
    wait_until(lambda: set(sites.at_parent().values()) == {"ACTIVE"})
    local = sites.local_user("shop")

    def cut_and_heal():
        for _ in range(FAULTS):
            link = sites.links[faults.choice(list(PARENTS))]
            gevent.sleep(faults.uniform(0, 3))
            link.cut()
            gevent.spawn_later(faults.uniform(0.2, 10), link.heal)
            gevent.sleep(faults.uniform(0, 4))

    def request():
        kind = requests.choice(("create", "create", "create locally", "delete", "delete", "delete locally"))
        if kind == "create":
            has_real_guest = counts["west"] < 3 and requests.random() < 0.2  # Real guests are slow.
            zone = "west" if has_real_guest else requests.choice((None, "east", "east/shop"))
            living.add(sites.create(sites.demo, zone, different_cell=["local", *(() if zone else ("west",))]))
            counts[zone or "any"] += 1
        elif kind == "create locally":
            living.add(sites.create(local))
        else:
            user = local if kind == "delete locally" else sites.demo
            visible = living & {one["id"] for one in user.get("compute", "/servers")["servers"]}
            if not visible:
                return
            user.delete("compute", f"/servers/{(id := requests.choice(sorted(visible)))}")
            living.remove(id)
            deleted.add(id)
        counts[kind] += 1

    chaos = gevent.spawn(cut_and_heal)
    while not chaos.ready():
        try:
            request()
        except Failure as failure:
            assert "is unreachable" in failure.message
            counts["refused"] += 1
        assert max(Counter(id for id, _ in sites.on_hosts()).values(), default=0) <= 1
        gevent.sleep(requests.uniform(0, 0.3))
    chaos.get()
    wait_until(lambda: not any(link.is_cut for link in sites.links.values()))
    expected = dict.fromkeys(living, "ACTIVE")
    wait_until(
        lambda: sites.at_parent() == expected, lambda: set(sites.at_parent().items()) ^ set(expected.items()), 180
    )
    assert sites.agree() and deleted and counts["any"]
    guests = [one for name in PARENTS for one in json.loads(sites.nova0(MACHINES[name], "guests", "--json"))]
    assert len(guests) == len(living)
    print(dict(counts))
    for id in living:
        sites.demo.delete("compute", f"/servers/{id}")
    wait_until(lambda: not sites.at_parent())


@pytest.mark.timing
@pytest.mark.parametrize("cut", ["east", "shop"])
def test_both_sides_agree_within_ten_seconds_of_healing(sites, cut):
    sites.wait_until_linked()
    ours, theirs = (sites.create(sites.demo, "east/shop") for _ in range(2))
    wait_until(lambda: set(sites.at_parent().values()) == {"ACTIVE"})
    local = sites.local_user("shop")
    sites.links[cut].cut()
    wait_until(lambda: sites.at_parent()[ours] == "UNKNOWN")
    sites.demo.delete("compute", f"/servers/{ours}")
    local.delete("compute", f"/servers/{theirs}")
    new = sites.create(local)
    wait_until(lambda: (new, "ACTIVE") in sites.on_hosts())
    sites.links[cut].heal()
    healed = time.monotonic()
    wait_until(lambda: sites.agree() and ours not in sites.at_parent())
    print(f"\nthe sites agreed {(took_s := time.monotonic() - healed):.1f} s after the link to {cut} healed")
    assert took_s < 10 and sites.at_parent().get(new) == "ACTIVE"
    sites.demo.delete("compute", f"/servers/{new}")
