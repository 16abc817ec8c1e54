"""The QoS specs of a volume's type hold for a real guest."""

from __future__ import annotations

import json
import time

import pytest

from tests.vm.test_operations import real  # noqa: F401 - a fixture

pytestmark = [pytest.mark.root, pytest.mark.long]
WRITE = "dd if=/dev/zero of=/dev/{} bs=64k count=32 conv=notrunc oflag=direct"


def test_a_guest_writes_no_faster_than_the_type_of_its_volume_allows(real):  # noqa: F811
    specs = {"name": "slow", "consumer": "front-end", "write_bytes_sec": 256 * 1024}
    qos_id = real.request("POST", "/volume/v3/qos-specs", {"qos_specs": specs}).json()["qos_specs"]["id"]
    type_id = real.request("POST", "/volume/v3/types", {"volume_type": {"name": "slow"}}).json()["volume_type"]["id"]
    real.request("GET", f"/volume/v3/qos-specs/{qos_id}/associate?vol_type_id={type_id}")
    real.server = json.loads(real.nova0("launch", "tiny", "one", "--flavor", "small", "--json"))["id"]
    real.ssh("true")
    took = []
    for device, kind in (("vdb", "__DEFAULT__"), ("vdc", "slow")):
        real.nova0("volume", "attach", real.new_volume(volume_type=kind), "one")
        real.ssh(f"while [ ! -b /dev/{device} ]; do usleep 100000; done")
        began = time.monotonic()
        real.ssh(WRITE.format(device))
        took.append(time.monotonic() - began)
    assert took[0] < took[1] > 7, "2 MiB at 256 KiB a second"
