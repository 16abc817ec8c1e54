"""A client of the Load Balancer API for tests on a World."""

import itertools

import pytest
import requests

from nova0.controller.network.routing import audit
from nova0.host.balancers.feature import Balancers
from tests.waiting import wait_until

LBAAS, NETWORK = "/load-balancer/v2/lbaas", "/network/v2.0"
MONITOR = {"type": "TCP", "delay": 1, "timeout": 1, "max_retries": 1}
POOL = {"protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN"}
_numbers = itertools.count(1)


def member(number, **more):
    return {"address": f"192.0.2.{number}", "protocol_port": 80} | more


class Api:
    def __init__(self, world, user="demo", project="demo"):
        self.world, self.token = world, world.users.as_user(user, project).token

    def request(self, method, path, body=None):
        url = self.world.url + (path if path.startswith("/") else f"{LBAAS}/{path}")
        return requests.request(method, url, json=body, headers={"X-Auth-Token": self.token}, timeout=60)

    def __call__(self, method, path, **body):
        """Return the value that the response wraps."""
        answer = self.request(method, path, body or None)
        assert answer.ok, answer.text
        return answer.content and next(one for key, one in answer.json().items() if not key.endswith("_links"))

    def refused(self, status, words, method, path, **body):
        """Verify a refusal, and that it changed nothing."""
        queries = ("SELECT id, revision FROM balancer", "SELECT * FROM balancer_part", "SELECT * FROM fixed_address")
        before = [sorted(self.world.sql(one)) for one in queries]
        answer = self.request(method, path, body or None)
        assert answer.status_code == status and words in answer.text, answer.text
        assert [sorted(self.world.sql(one)) for one in queries] == before

    def subnet(self, network_id=None, cidr=None):
        network_id = network_id or self("POST", f"{NETWORK}/networks", network={})["id"]
        values = {"network_id": network_id, "cidr": cidr or f"10.77.{next(_numbers)}.0/24"}
        return self("POST", f"{NETWORK}/subnets", subnet=values | {"ip_version": 6 if ":" in values["cidr"] else 4})

    def create(self, **more):
        """Return an active load balancer with a listener, a monitored pool and two members."""
        pool = POOL | {"name": "main", "members": [member(1), member(2)], "healthmonitor": MONITOR}
        values = {"listeners": [{"protocol": "HTTP", "protocol_port": 80, "default_pool": pool}]}
        if not more.keys() & {"vip_subnet_id", "vip_port_id"}:
            values["vip_network_id"] = self.world.network
        made = self("POST", "loadbalancers", loadbalancer=values | more)
        assert (made["provisioning_status"], made["operating_status"]) == ("PENDING_CREATE", "OFFLINE")
        self.wait(made)
        return made

    def show(self, balancer):
        return self("GET", f"loadbalancers/{balancer['id']}")

    def wait(self, balancer, **wanted):
        wanted = {"provisioning_status": "ACTIVE"} | wanted
        wait_until(lambda: wanted.items() <= self.show(balancer).items(), lambda: self.show(balancer))
        return self.show(balancer)

    def host(self, balancer):
        return self.world.sql("SELECT host FROM balancer WHERE id = ?", balancer["id"])[0][0]

    def view(self, balancer):
        """Return what the load balancer's host runs."""
        self.wait(balancer)
        return self.world.machines[self.host(balancer)].feature(Balancers)._running[balancer["id"]].balancer.view


@pytest.fixture
def admin(world):
    return Api(world, "admin", "admin")


@pytest.fixture
def api(world):
    yield Api(world)
    world.heal()
    assert audit.faults(world.sql) == []
    for (id,) in world.sql("SELECT id FROM balancer"):
        assert world.request("DELETE", f"{LBAAS}/loadbalancers/{id}?cascade=true").status_code == 204
    assert world.sql("SELECT id FROM port WHERE device_owner = 'network:load_balancer'") == []
    assert world.sql("SELECT id FROM balancer_part UNION SELECT balancer_id FROM balancer_certificate") == []
