"""A real guest on encrypted volumes: it keeps what it wrote, and no host has that, or the key, on a disk."""

from __future__ import annotations

import secrets

import pytest

from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_encrypted_volumes import LUKS, key_of
from tests.unit.volumes.searching import places_of
from tests.vm.test_operations import real  # noqa: F401 - a fixture
from tests.vm.test_server_volumes import extend_and_use

pytestmark = [pytest.mark.root, pytest.mark.long]
FRESH = "while [ ! -b /dev/vdb ]; do usleep 100000; done; echo 3 > /proc/sys/vm/drop_caches"


def test_a_guest_boots_from_one_migrates_live_and_gives_another_to_a_second_guest(real):  # noqa: F811
    kind = real.request("POST", "/volume/v3/types", {"volume_type": {"name": "luks"}}).json()["volume_type"]["id"]
    real.request("POST", f"/volume/v3/types/{kind}/encryption", {"encryption": LUKS})
    kind = real.request("POST", "/volume/v3/types", {"volume_type": {"name": "luks2"}}).json()["volume_type"]["id"]
    real.request("POST", f"/volume/v3/types/{kind}/encryption", {"encryption": LUKS | {"provider": "luks2"}})
    real.nova0("volume", "create", "data", "1", "--type", "luks2")
    assert "luks2 (encrypted)" in real.nova0("volume", "list")
    real.nova0("launch", "tiny", "two", "--flavor", "small")
    key = {"name": "mine", "public_key": real.sql("SELECT public_key FROM keypair")[0][0]}
    real.request("POST", "/v2.1/os-keypairs", {"keypair": key})
    root = {"source_type": "image", "destination_type": "volume", "uuid": real.image, "boot_index": 0}
    mapping = [root | {"volume_size": 1, "volume_type": "luks"}]
    one = real.boot(name="one", imageRef="", key_name="mine", block_device_mapping_v2=mapping)
    marker, source = secrets.token_hex(16), real.show(one)[HOST]
    real.ssh(f"echo {marker} > /root/data; sync")
    extend_and_use(real, real.show(one)["os-extended-volumes:volumes_attached"][0]["id"], 2, "vda")
    real.nova0("volume", "attach", "data", "one")
    assert real.do(one, "os-migrateLive", LIVE)[HOST] != source
    extend_and_use(real, "data", 2)
    assert real.ssh(f"{FRESH}; cat /root/data; dd if=/root/data of=/dev/vdb conv=fsync 2> /dev/null") == marker
    real.nova0("volume", "detach", "data")
    real.nova0("volume", "attach", "data", "two")
    assert real.ssh(f"{FRESH}; head -c 32 /dev/vdb", "two") == marker
    real.nova0("stop", "two")
    real.nova0("volume", "extend", "data", "3")
    real.wait_idle()
    real.nova0("start", "two")
    assert real.ssh("cat /sys/block/vdb/size", "two") == str(3 << 21)
    keys = [key_of(real, volume).secret for (volume,) in real.sql("SELECT id FROM volume")]
    assert len(set(keys)) == 2
    for secret in (marker.encode(), *keys):
        assert not places_of(secret, *real.host_dirs.values())
    checker.settle(real)
