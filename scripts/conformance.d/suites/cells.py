"""Tempest's tests of servers, against a parent that has no hosts and one cell"""

from results import listed
from two_hosts import IMAGES, TwoHosts

from suites import tempest
from tests.ports import free_port


class Cloud(TwoHosts):
    """The first machine is the parent, and the second is its cell. Servers get their networks automatically."""

    tempest_changes = (("fixed_network_name = private\n", ""), ("min_compute_nodes = 2", "min_compute_nodes = 1"))

    def start(self) -> None:
        port = str(free_port())
        self.first.run("up", "--fake", "--no-host", "--daemon", "--host", "one", "--port", port)
        self.second.run(
            "up", "--fake", "--daemon", "--host", "two", "--port", str(free_port()), "--public", "127.0.0.1"
        )
        self.first.run("cell", "add", "east", stdin=self.second.json("cell", "token")["token"])
        self.sign_in(port)
        self.images, self.public = [self._image(name) for name in IMAGES], ""


def steps(cloud, choice):
    tests = [one for step in tempest.LADDER for one in listed(step) if one.startswith("tempest.api.compute.servers.")]
    yield "cells", tempest.run(cloud, choice.among(tests))
