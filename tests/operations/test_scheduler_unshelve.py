"""Places a server that has no host with the policy `simple`."""

import pytest

from tests.operations.client import HOST
from tests.operations.world import CONTROLLER


@pytest.mark.covers("S114")
def test_an_offloaded_server_starts_on_the_host_with_the_fewest_used_cores(world, option):
    option("scheduler_driver", "simple", "scheduler")
    world.crash(CONTROLLER, returns=True)
    server = world.boot(host="lab1")
    assert world.do(server, "shelve")[HOST] is None
    for host in ["lab1", "lab2"] * 2:
        world.boot(host=host)
    flavor = {"id": "big", "name": "big", "vcpus": 1, "ram": 40_000, "disk": 1}
    assert world.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    world.boot(host="lab3", flavorRef="big")  # The default policy would avoid this host.
    assert world.do(server, "unshelve")[HOST] == "lab3"
