"""The real Heat creates, updates and deletes the sample stack, with real guests, HAProxy and Knot."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import heat
from tests.vm.balancer_cloud import fetch
from tests.vm.dns_cloud import dig
from tests.vm.test_balanced_guests import real  # noqa: F401
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
TEMPLATE = (Path(__file__).parents[2] / "conf/heat-sample.yaml").read_text()


def test_the_sample_stack_serves_requests_under_its_name(real):  # noqa: F811
    def call(*arguments):
        answer = real.request(*arguments)
        assert answer.ok, answer.text
        return answer.content and answer.json()

    def answers():
        return {fetch(real.world, address) for _ in range(6)}

    def inventory():
        return call("GET", f"/nova0/v1/inventory?project_id={project}")["resources"]

    heat.install(real.controller_dir)
    real.nova0("addon", "enable", "heat")
    [(project,)], [(key,)] = (
        real.sql("SELECT id FROM project WHERE name = 'demo'"),
        real.sql("SELECT public_key FROM keypair LIMIT 1"),
    )
    call("POST", "/v2.1/os-keypairs", {"keypair": {"name": "mine", "public_key": key}})
    before, parameters = inventory(), {"key_name": "mine"}
    stack = heat.Stack(SimpleNamespace(call=call, project_id=project), TEMPLATE, parameters=parameters).wait()
    for name in ("first", "second"):
        real.ssh(f"mkdir -p /tmp/www; echo {name} > /tmp/www/index.html; busybox httpd -h /tmp/www", name)
    address = dig(real.world, real.lab.first.address, "+short", "www.shop.example")
    assert stack.outputs() == {"address": address}
    wait_until(lambda: answers() == {"first", "second"}, answers)
    assert real.ssh("cat /sys/block/vdb/size", "first") == str(1 << 21)

    stack.update(TEMPLATE, parameters=parameters | {"volume_size": 2, "second_weight": 0, "domain": "new.example."})
    assert answers() == {"first"} and dig(real.world, real.lab.first.address, "+short", "www.new.example") == address
    wait_until(lambda: str(2 << 21) in real.ssh("cat /sys/block/vd*/size", "first"), "the volume has grown")

    stack.delete()
    assert inventory() == before
    wait_until(lambda: not any(real.guests(host) for host in real.lab.hosts), "the guests are removed")
