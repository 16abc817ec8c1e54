"""Load balancers with floating IPs in a cloud of real processes, for a test and a benchmark."""

from __future__ import annotations

import http.client
import os
import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from tests.operations.balancers import LBAAS, POOL
from tests.vm.balancers import request, socket_in
from tests.vm.hosts import Switch, run
from tests.vm.test_routed_guests import WORLD, Routed
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

MONITOR = {"type": "HTTP", "delay": 1, "timeout": 1, "max_retries": 1, "max_retries_down": 3}


def fetch(place, address: str, timeout_s: float = 5) -> str:
    """Return the body of a successful response, or an empty text."""
    with suppress(OSError, http.client.HTTPException), closing(socket_in(place, address)) as link:
        link.settimeout(timeout_s)
        link.connect((address, 80))
        if (response := request(link)).status == 200:
            return response.body.decode().strip()
    return ""


class BalancerCloud(Routed):
    """A network whose router leads to the switch. Use it inside the first host's namespace."""

    def __init__(self, lab: Lab, world: Switch) -> None:
        super().__init__(lab)
        self.world, self.public = world, self.make("network", name="public", **{"router:external": True})["id"]
        lan = {"cidr": "10.77.0.0/24", "allocation_pools": [{"start": "10.77.0.100", "end": "10.77.0.120"}]}
        self.make("subnet", network_id=self.public, ip_version=4, gateway_ip=WORLD, enable_dhcp=False, **lan)
        router = self.make("router", external_gateway_info={"network_id": self.public})["id"]
        self.network = self.make("network", name="web")["id"]
        self.subnet = self.make("subnet", network_id=self.network, ip_version=4, cidr="192.168.1.0/24")["id"]
        self.change("PUT", f"routers/{router}/add_router_interface", {"subnet_id": self.subnet})
        self.groups = {"web": self.make("security_group", name="web")["id"]}
        self.allow("web", None)

    def server(self, name: str, host: str, **more) -> str:
        """Start to create a server, and return its address."""
        port = self.make("port", network_id=self.network, security_groups=[self.groups["web"]])
        self.create(name=name, host=host, networks=[{"port": port["id"]}], **more)
        return port["fixed_ips"][0]["ip_address"]

    def lbaas(self, method: str, path: str, **body):
        answer = self.request(method, f"{LBAAS}/{path}", body or None)
        assert answer.ok, answer.text
        return answer.content and next(iter(answer.json().values()))

    def balancer(self, *addresses: str) -> dict:
        """Start to create a load balancer for HTTP with monitored members."""
        members = [{"address": address, "protocol_port": 80} for address in addresses]
        pool = POOL | {"name": "web", "members": members, "healthmonitor": MONITOR}
        listener = {"protocol": "HTTP", "protocol_port": 80, "default_pool": pool}
        return self.lbaas("POST", "loadbalancers", loadbalancer={"vip_subnet_id": self.subnet, "listeners": [listener]})

    def floating_ip(self, balancer: dict) -> str:
        made = self.make("floatingip", floating_network_id=self.public, port_id=balancer["vip_port_id"])
        return made["floating_ip_address"]

    def wait_for(self, balancer: dict, **wanted) -> None:
        path = f"loadbalancers/{balancer['id']}"
        wait_until(lambda: wanted.items() <= self.lbaas("GET", path).items(), lambda: self.lbaas("GET", path), 180)

    @contextmanager
    def disabled(self, host: str) -> Iterator[None]:
        """Keep new load balancers off a host."""
        (service,) = self.request("GET", f"/v2.1/os-services?binary=nova-compute&host={host}").json()["services"]
        assert self.request("PUT", f"/v2.1/os-services/{service['id']}", {"status": "disabled"}).ok
        yield
        assert self.request("PUT", f"/v2.1/os-services/{service['id']}", {"status": "enabled"}).ok

    @contextmanager
    def dead(self, host: str) -> Iterator[None]:
        """Disconnect a host and freeze its agents. To all others, it has lost power."""
        cable = ("ip", "-n", self.world.namespace, "link", "set", f"p{self.lab.hosts[host].number}")
        pids = self.lab.lock_holder(host, "up"), self.lab.pid(host)
        run(*cable, "down")
        try:
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            yield
        finally:
            run(*cable, "up")
            for pid in reversed(pids):
                os.kill(pid, signal.SIGCONT)
