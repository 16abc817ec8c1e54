"""A real guest with swap and an ephemeral disk, on two hosts."""

from __future__ import annotations

import pytest

from tests.operations import checker
from tests.operations.cases import LIVE
from tests.vm.test_operations import real  # noqa: F401 - a fixture

pytestmark = [pytest.mark.root, pytest.mark.long]
WRITE = "echo {} | dd of=/dev/vdb bs=1M seek=900 conv=fsync 2> /dev/null"
READ = "echo 3 > /proc/sys/vm/drop_caches; dd if=/dev/vdb bs=1M skip=900 count=1 2> /dev/null | head -n 1"
MARKS = "dd if=/dev/vdb bs=1 skip=1144 count=10 2> /dev/null; dd if=/dev/vdc bs=1 skip=4086 count=10 2> /dev/null"


@pytest.mark.parametrize("on_volume", [False, True])
@pytest.mark.supports("libvirt", "swap_and_ephemeral_disks")
def test_they_are_formatted_and_the_ephemeral_one_is_kept_by_live_and_cold_moves(real, on_volume):  # noqa: F811
    name = f"blanks-{on_volume}".lower()
    flavor = {"id": name, "name": name, "vcpus": 1, "ram": 128, "disk": 1, "swap": 16, "OS-FLV-EXT-DATA:ephemeral": 1}
    real.request("POST", "/v2.1/flavors", {"flavor": flavor})
    specs = {"extra_specs": {"nova0:root_on_volume": str(on_volume)}}
    real.request("POST", f"/v2.1/flavors/{name}/os-extra_specs", specs)
    real.nova0("launch", "tiny", name, "--flavor", name)
    server = real.lab.servers()[name]["id"]
    assert real.ssh(f"{MARKS}; echo; cat /sys/block/vdc/size", name).split() == ["ephemeral0SWAPSPACE2", "32768"]
    for actions in ([("os-migrateLive", LIVE)], [("migrate",), ("confirmResize",)], [("rescue",), ("unrescue",)]):
        real.ssh(WRITE.format(actions[0][0]), name)
        for action in actions:
            real.do(server, *action)
        assert real.ssh(READ, name) == actions[0][0]
    checker.settle(real)
    real.do(server, "forceDelete")
    checker.settle(real)
