"""`openstack loadbalancer` and OpenTofu create, change and destroy a load balancer that terminates TLS"""

from collections.abc import Iterator

import installs
import unittests
from results import Outcomes
from two_hosts import TwoHosts

from suites import Choice, opentofu

JOURNEY = True
IMPORTED = tuple(f"openstack_lb_{kind}_v2.web" for kind in ("loadbalancer", "listener", "pool", "monitor", "l7policy"))


class Cloud(TwoHosts):
    def contents(self) -> set[str]:
        balancers = self.admin.get("load-balancer", "/loadbalancers")["loadbalancers"]
        return super().contents() | {f"loadbalancers {one['name']}" for one in balancers}


def steps(cloud: TwoHosts, choice: Choice) -> Iterator[tuple[str, Outcomes]]:
    for command in (
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=web.example.org -keyout web.key -out web.crt",
        "pkcs12 -export -inkey web.key -in web.crt -passout pass: -out web.p12",
    ):
        cloud.run("openssl", *command.split())
    yield "octaviaclient", unittests.journey(cloud, installs.octavia(), "with_octaviaclient")
    yield "octavia-opentofu", opentofu.journey(cloud, "octavia.tf", "1 added, 8 changed, 0 destroyed", IMPORTED)
