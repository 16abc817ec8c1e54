"""Real guests on two hosts behind a load balancer, while a client outside the cloud sends requests."""

from __future__ import annotations

import gevent
import pytest

from nova0.host.features import slots
from tests.vm.balancer_cloud import BalancerCloud, fetch
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
SERVERS = {"a": "lab1", "b": "lab1", "c": "lab2"}


def slots_of(lab: Lab, host: str) -> dict[str, slots.Slot]:
    return slots.owned_by(lab.hosts[host].state_dir / "networks")


@pytest.fixture
def real(switch, capability_cache, tiny_image):
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    try:
        lab.start()
        with lab.first.inside():
            yield BalancerCloud(lab, switch)
    finally:
        lab.end()
    assert not any(slots_of(lab, host) for host in lab.hosts)


def test_requests_continue_after_a_member_and_then_the_host_die(real, request):
    key = {"name": "mine", "public_key": real.sql("SELECT public_key FROM keypair")[0][0]}
    real.request("POST", "/v2.1/os-keypairs", {"keypair": key})
    addresses = [real.server(name, host, key_name="mine") for name, host in SERVERS.items()]
    real.wait_idle()
    for name in SERVERS:
        real.ssh(f"mkdir -p /tmp/www; echo {name} > /tmp/www/index.html; busybox httpd -h /tmp/www", name)
    with real.disabled("lab1"):
        balancer = real.balancer(*addresses)
    address, answers = real.floating_ip(balancer), []
    real.wait_for(balancer, host="lab2", operating_status="ONLINE")

    def send():
        while True:
            answers.append(fetch(real.world, address, 20))
            gevent.sleep(0.05)

    def wait_for_answers_from(*names):
        first = len(answers)
        wait_until(lambda: len(answers) > first + 12 and set(answers[-12:]) == set(names), lambda: answers[-30:], 180)

    request.addfinalizer(gevent.spawn(send).kill)
    wait_for_answers_from("a", "b", "c")
    answers.clear()

    started = slots_of(real.lab, "lab2")[balancer["id"]].daemon.pids()
    real.lab.nova0("lab2", "down")
    path = f"loadbalancers/{balancer['id']}"
    wait_until(lambda: (shown := real.lbaas("GET", path))["fault"] or shown["host"] != "lab2", "the grace period", 180)
    wait_for_answers_from("a", "b", "c")
    real.lab.nova0("lab2", "up", "--daemon", timeout_s=120)
    wait_for_answers_from("a", "b", "c")
    assert all(answers) and slots_of(real.lab, "lab2")[balancer["id"]].daemon.pids() == started

    [(victim,)] = real.sql("SELECT uuid FROM instance WHERE name = 'a'")
    with real.libvirt("lab1") as connection:
        connection.lookupByUUIDString(victim).destroy()
    real.wait_for(balancer, operating_status="DEGRADED")
    wait_for_answers_from("b", "c")
    assert answers.count("") <= 1, "only a request that the member had already accepted may fail"

    with real.dead("lab2"):
        real.wait_for(balancer, host="lab1", provisioning_status="ACTIVE")
        wait_for_answers_from("b")
        assert balancer["id"] in slots_of(real.lab, "lab2")
    wait_until(lambda: not slots_of(real.lab, "lab2"), "the returned host gives up the load balancer")
    wait_for_answers_from("b", "c")

    processes = slots_of(real.lab, "lab1")[balancer["id"]].processes
    before = processes()
    answers.clear()
    real.lab.kill_agents("lab1")
    wait_for_answers_from("b", "c")
    assert all(answers) and processes() == before
