"""A server whose volumes were in a real Ceph is restored on one machine without Ceph. The guests are simulated."""

import pytest

from nova0.repository.repository import Repository
from tests import ceph
from tests.faults.lab import boot, tracebacks
from tests.machine import FakeMachine
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.once]


@pytest.mark.parametrize("selection", [["--disks"], ["--server", "db"]], ids=["cloud", "server"])
def test_a_lost_site_returns_on_one_machine_without_ceph(tmp_path_factory, selection):
    tmp_path = tmp_path_factory.mktemp("s")  # The path of a volume's socket must be short.

    def volumes():
        return {one["name"]: one for one in admin.get("block-storage", "/volumes/detail")["volumes"]}

    def contents():
        lab.run("backup", "--all", str(disk))
        manifest = (repository := Repository(disk)).manifest(repository.names()[0])
        return {id: one.disk for id, one in manifest.volumes.items()}

    cluster, disk = ceph.Cluster(cephx=True), tmp_path / "usb"
    entry = f"ceph:rbd:{cluster.pool('volumes')}"
    lab, second = (FakeMachine(tmp_path / name, NOVA0_VOLUME_BACKENDS=entry) for name in ("lab1", "lab2"))
    try:
        lab.run("up", "--daemon", "--port", lab.port)
        second.join(lab.run("token").stdout)
        admin = lab.cloud()
        for name in ("replicated", "sealed"):
            kind = {"name": name, "extra_specs": {"storage_protocol": "rbd"}}
            id = admin.post("block-storage", "/types", {"volume_type": kind})["volume_type"]["id"]
        admin.post(
            "block-storage",
            f"/types/{id}/encryption",
            {"encryption": {"provider": "luks", "control_location": "front-end"}},
        )
        wait_until(lambda: "lab2@ceph" in str(admin.get("block-storage", "/scheduler-stats/get_pools")))
        for name, kind in (("root", "replicated"), ("data", "sealed")):
            admin.post("block-storage", "/volumes", {"volume": {"name": name, "size": 1, "volume_type": kind}})
        wait_until(lambda: all(one["status"] == "available" for one in volumes().values()), volumes, timeout_s=120)
        ids = [volumes()[name]["id"] for name in ("root", "data")]
        admin.post("block-storage", f"/volumes/{ids[0]}/action", {"os-set_bootable": {"bootable": True}})
        [image] = [one for one in cluster.run("rbd", "ls", "volumes").split() if ids[0] in one]
        cluster.run("rbd", "bench", f"volumes/{image}", "--io-type=write", "--io-size=4M", "--io-total=8M")
        mappings = [
            {"source_type": "volume", "destination_type": "volume", "uuid": id, "boot_index": index}
            for id, index in zip(ids, (0, -1), strict=True)
        ]
        server = boot(admin, "db", imageRef="", block_device_mapping_v2=mappings, availability_zone="nova:lab2")
        before = contents()
        assert all(before[id].blocks for id in ids)
        lab.kill()
        second.kill()
        cluster.remove()

        lab = FakeMachine(tmp_path / "new", NOVA0_VOLUME_BACKENDS="local:file")
        lab.run("restore", str(disk), "--yes")
        lab.run("node", "rekey")
        lab.run("up", "--daemon", "--port", lab.port)
        wait_until(lambda: not lab.run("fence", "lab2", code=None).returncode, timeout_s=120, interval_s=2)
        lab.run("store", "accept")
        done, admin = lab.run("restore", str(disk), *selection), lab.cloud()
        assert "volume root: no available pool supports the type replicated" in done.stderr
        found = {name: (one["volume_type"], one["encrypted"], one["status"]) for name, one in volumes().items()}
        assert found == {"root": ("__DEFAULT__", False, "in-use"), "data": ("sealed-restored", True, "in-use")}
        assert lab.guests() == [server] and contents() == before and not tracebacks([lab])
    finally:
        lab.kill()
        second.kill()
        cluster.remove()
