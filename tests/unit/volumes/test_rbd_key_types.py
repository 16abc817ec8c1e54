"""The type of the Ceph keys that nova0 creates, and whether this host's client can read them."""

import pytest

from nova0.drivers.findings import Look
from nova0.host.volumes.rbd import key_types
from nova0.host.volumes.rbd.access import CephPool


@pytest.mark.parametrize(
    ("key_type", "version", "warns"),
    [
        ("aes", "16.2.15", False),
        ("aes256k", "18.2.7", True),
        ("aes256k", "19.2.6", False),
        ("aes256k", "20.2.3", True),
        ("aes256k", "20.2.4", False),
    ],
)
def test_doctor_warns_about_keys_that_the_client_cannot_read(tmp_path, key_type, version, warns):
    (tmp_path / "rbd").write_text(f"#!/bin/sh\necho 'ceph version {version} (0123abc) name (stable)'\n")
    (tmp_path / "rbd").chmod(0o755)
    found = key_types.findings(key_type, Look(tmp_path, path=str(tmp_path)))
    assert [version in one.found and "CVE-2025-30156" in one.remedy for one in found] == [True] * warns


def test_a_pool_can_name_a_key_type():
    assert (CephPool.of("volumes").key_type, CephPool.of("volumes:::aes")) == ("", CephPool("volumes", key_type="aes"))
    with pytest.raises(ValueError, match="not a valid Ceph pool"):
        CephPool.of("volumes:::des")
