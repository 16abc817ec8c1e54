from contextlib import contextmanager

from tests.contract.example import Rest, unique
from tests.contract.examples.core import frozen_host
from tests.waiting import wait_until

LBAAS = "/load-balancer/v2/lbaas"


class LoadBalancer(Rest):
    def wait(self, tenant, id):
        wait_until(lambda: tenant.call("GET", f"{self.path}/{id}")[self.key]["provisioning_status"] == "ACTIVE")

    def read(self, tenant, id):
        found = super().read(tenant, id)
        return found | tenant.call("GET", f"{LBAAS}/pools/{found['pools'][0]['id']}/members?fields=id,address")

    def is_serving(self, lab, id):
        """Return False once the host has applied a revision without listeners."""
        found = lab.admin.call("GET", f"{self.path}/{id}")[self.key]
        return (found["provisioning_status"], found["operating_status"]) != ("ACTIVE", "OFFLINE")

    def update(self, tenant, id):
        super().update(tenant, id)
        self.wait(tenant, id)

    def delete(self, tenant, id):
        tenant.call("DELETE", f"{self.path}/{id}?cascade=true")


def populated(tenant):
    pool = {
        "protocol": "TCP",
        "lb_algorithm": "ROUND_ROBIN",
        "members": [{"address": "192.0.2.1", "protocol_port": 80}],
    }
    listener = {"protocol": "TCP", "protocol_port": 80, "default_pool": pool}
    return {"name": unique(), "vip_subnet_id": tenant.need("subnets"), "listeners": [listener]}


@contextmanager
def lost_host(lab):
    id = lab.tenant().need("load balancers")
    with frozen_host(lab):
        yield f"load balancer {id} needs attention"


# The ignored attributes follow the reports of hosts.
EXAMPLES = {
    "load balancers": LoadBalancer(
        f"{LBAAS}/loadbalancers",
        "loadbalancer",
        populated,
        ignored=("provisioning_status", "operating_status", "fault"),
    )
}
FAULTS = {"balancers": lost_host}
