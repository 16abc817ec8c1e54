"""The controller assigns mDNS names, which simulated hosts confirm."""

from nova0.controller.db.store import Topic
from nova0.controller.network import lan_names
from nova0.host.lan_names.feature import Announcer
from nova0.rpcapi.lan_names import LanNamesControllerAPI
from tests.operations.test_dns_records import lab as lab
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until


def exposed(lab, name):
    server = lab.world.boot(name=name, networks=[{"uuid": lab.network}])
    lab.ok("POST", f"/nova0/v1/servers/{server}/lan")
    return server


def wait_for(lab, server, name):
    def shown():
        return lab.ok("GET", f"/nova0/v1/servers/{server}/lan")

    wait_until(lambda: shown() == {"name": name and f"{name}.local", "is_pending": False}, shown)


def announced(world):
    return {one.label for host in HOSTS for one in world.machines[host].feature(Announcer).names()}


def test_names_are_unique_and_stable_until_a_rename(lab, world):
    first, second, *_, foreign = (exposed(lab, name) for name in ("web", "Web.example.org", "LAB2", "wpad", "网站"))
    wait_until(lambda: announced(world) == {"web", "web-2", "lab2-2", "wpad-2", f"server-{foreign[:8]}"})
    announcer = world.machines["lab1"].feature(Announcer)
    assert not announcer._responders and announcer.names()[0].addresses[0] in announcer._plan.value.guest_addresses
    lab.ok("DELETE", f"/nova0/v1/servers/{first}/lan")
    wait_until(lambda: "web" not in announced(world))
    world.kill(CONTROLLER)
    world.heal()
    wait_for(lab, second, "web-2")
    lab.ok("PUT", f"/v2.1/servers/{second}", {"server": {"name": "My Wiki"}})
    wait_for(lab, second, "my-wiki")
    world.clear()
    wait_until(lambda: not announced(world))


def test_only_a_chosen_host_reports_conflicts_and_their_number_is_limited(lab, world, monkeypatch):
    monkeypatch.setattr(lan_names, "MAX_RESPONDERS", 1)
    monkeypatch.setattr(lan_names, "MAX_CONFLICTS", 2)
    server, chosen = exposed(lab, "web"), world.machines["lab1"]
    for name in ("web", "web-2"):
        wait_for(lab, server, name)
        world.machines["lab2"].bus.stub(LanNamesControllerAPI).lan_names((), chosen.feature(Announcer).names())
        wait_for(lab, server, name)
        chosen.bus.stub(LanNamesControllerAPI).lan_names((), chosen.feature(Announcer).names())
    wait_until(lambda: not announced(world))
    wait_for(lab, server, None)


def test_the_option_and_old_hosts_turn_names_off(lab, world, option, monkeypatch):
    wait_for(lab, server := exposed(lab, "web"), "web")
    with monkeypatch.context() as patch:
        patch.setattr(lan_names, "SERVICE_VERSION", 1000)
        wait_for(lab, server, None)
    option("lan_names", False)
    world.store.publish(Topic.SERVICES, "network:lan_names")
    wait_until(lambda: not announced(world))
    wait_for(lab, server, None)
