"""Addresses neither leak nor double while a hundred clients make and delete, and the controller is killed."""

from __future__ import annotations

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from nova0.controller.network.routing import audit
from tests import stores
from tests.faults.processes import Cloud
from tests.waiting import wait_until

V2 = "/network/v2.0"
CLIENTS, KILLS, CHANGES_BETWEEN = 100, 3, 120


class Crowd:
    """Each client makes one thing and deletes it, over and over; when it is time to stop it keeps the last."""

    def __init__(self, cloud: Cloud) -> None:
        self.cloud, self.stopping = cloud, False
        self.changes: list[str] = []  # that were acknowledged
        self.unanswered: list[str] = []
        self.ask("PUT", f"{V2}/quotas/{cloud.project}", {"quota": {"floatingip": -1, "router": -1, "port": -1}})
        self.outside = self.make("network", **{"router:external": True})["id"]
        self.make("subnet", network_id=self.outside, cidr="198.51.100.0/24", ip_version=4)
        [subnet] = self.listed("subnets", network_id=cloud.network)
        router = self.make("router", external_gateway_info={"network_id": self.outside})["id"]
        self.ask("PUT", f"{V2}/routers/{router}/add_router_interface", {"subnet_id": subnet["id"]})
        self.boot = cloud.boot_body("")["server"]

    def ask(self, method, path, body=None, also=()):
        """None where the controller died, or is too busy: what became of it is then not known."""
        try:
            answer = requests.request(
                method, self.cloud.url + path, json=body, headers=self.cloud.session.headers, timeout=120
            )
        except requests.RequestException as error:
            if "refused" not in str(error):
                self.unanswered.append(method)
            answer = None
        if answer is None or answer.status_code in (429, 503):
            time.sleep(0.3)
            return None
        assert answer.ok or answer.status_code in also, f"{method} {path}: {answer.text}"
        if answer.ok and method != "GET":
            self.changes.append(path)
        return answer

    def insist(self, *call, also=()):
        while (answer := self.ask(*call, also=also)) is None:
            assert not self.cloud.controller.died() or not self.stopping, "the controller is dead"
        return answer

    def listed(self, plural, **filters):
        query = "&".join(f"{key}={value}" for key, value in filters.items())
        return self.insist("GET", f"/v2.1/servers?{query}" if plural == "servers" else f"{V2}/{plural}?{query}").json()[
            plural
        ]

    def make(self, kind, mark=None, **values):
        """Once: after a silence it is looked for by its `mark`."""
        path, mark = "/v2.1/servers" if kind == "server" else f"{V2}/{kind}s", mark or {}
        while (answer := self.ask("POST", path, {kind: values | mark})) is None:
            for found in self.listed(f"{kind}s", **mark):
                return found
        return answer.json()[kind]

    def delete(self, path):
        self.insist("DELETE", path, also=(404,))

    def port(self, name):
        port = self.make("port", {"name": name}, network_id=self.cloud.network)
        return [port], lambda: self.delete(f"{V2}/ports/{port['id']}")

    def server(self, name):
        path = "/v2.1/servers/" + self.make("server", {"name": name}, **self.boot)["id"]
        return [], lambda: self.delete(path)

    def floating(self, name):
        """Every other time its port goes first."""
        [port], delete_port = self.port(name)
        made = self.make("floatingip", {"description": name}, floating_network_id=self.outside, port_id=port["id"])
        steps = [delete_port, lambda: self.delete(f"{V2}/floatingips/{made['id']}")]
        return [port, made], lambda: [step() for step in steps[:: 1 if int(name[-2]) % 2 else -1]]

    def router(self, name):
        """With a gateway, and an interface on the network of all."""
        [port], _ = self.port(name)
        router = self.make("router", {"name": name}, external_gateway_info={"network_id": self.outside})
        path, interface = f"{V2}/routers/{router['id']}", {"port_id": port["id"]}
        self.insist("PUT", f"{path}/add_router_interface", interface, also=(409,))

        def delete():
            self.insist("PUT", f"{path}/remove_router_interface", interface, also=(404,))
            self.delete(path)

        return [port, router], delete

    def client(self, number):
        make = (self.port, self.server, self.floating, self.router)[number % 4]
        for turn in range(10**6):
            made, delete = make(f"c{number}t{turn}x")
            if self.stopping:
                return made, delete
            delete()

    def held(self):
        """Each address that the API shows as a port's, and what has it."""
        ports = self.listed("ports")
        return sorted((one["ip_address"], port["device_owner"]) for port in ports for one in port["fixed_ips"])


def addresses_of(made):
    fixed = made.get("fixed_ips") or made.get("external_gateway_info", {}).get("external_fixed_ips")
    return [one["ip_address"] for one in fixed] if fixed else [made["floating_ip_address"]]


@pytest.mark.covers("S171", "S172")
@pytest.mark.full
def test_a_hundred_clients_and_a_controller_that_is_killed(tmp_path):
    cloud = Cloud(tmp_path, hosts=1)
    try:
        crowd = Crowd(cloud.start())
        before = crowd.held()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(crowd.client, number) for number in range(CLIENTS)]
            try:
                for _ in range(KILLS):
                    crowd.changes.clear()
                    wait_until(lambda: len(crowd.changes) > CHANGES_BETWEEN, "clients are served", timeout_s=90)
                    cloud.controller.kill()
                    assert audit.faults(lambda statement: stores.sql(cloud.store, statement)) == []
                    cloud.controller.start()
            finally:
                crowd.stopping = True
            kept = [client.result() for client in clients]
            assert crowd.unanswered, "no kill met a request"
            wait_until(lambda: not cloud.unfinished(), "no operation is left", timeout_s=180)

            held, each = crowd.held(), CLIENTS // 4
            assert Counter(server["status"] for server in cloud.servers().values()) == {"ACTIVE": each}
            assert Counter(owner for _, owner in held) == {
                "": 2 * each, "compute:nova": each, "network:floatingip": each,
                "network:router_gateway": each + 1, "network:router_interface": each + 1,
            }  # fmt: skip
            answered = Counter(address for made, _ in kept for one in made for address in addresses_of(one))
            answered.update(address for address, owner in held if owner == "compute:nova" or (address, owner) in before)
            assert answered == Counter({address for address, _ in held}), "each is its client's, and once"
            assert cloud.controller.run("manage", "network", "audit").stdout == "no leaked or duplicate addresses\n"
            list(pool.map(lambda one: one[1](), kept))
        wait_until(lambda: not cloud.unfinished(), "no operation is left", timeout_s=180)
        assert crowd.held() == before
        assert len(stores.sql(cloud.store, "SELECT id FROM fixed_address")) == len(before)

        stores.sql(cloud.store, "UPDATE fixed_address SET port_id = 'lost' WHERE ip_address = '10.200.0.1'")
        leaked = cloud.controller.json("manage", "network", "audit", code=3)[0]
        assert leaked == "leaked: 10.200.0.1 is allocated to port lost, which no longer exists"
        assert "leaked: 10.200.0.1" in cloud.controller.run("doctor", "--fake", code=None).stdout
    finally:
        cloud.stop()
