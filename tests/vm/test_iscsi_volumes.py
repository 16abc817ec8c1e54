"""A real guest uses a LUN of a real iSCSI target from two hosts."""

import json
import os
import subprocess
from contextlib import closing

import pytest

from tests.iscsi import LUN, SECRET, Nas
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.hosts import run
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.vm.writer import Writer, kill_connector

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def cloud(switch, capability_cache, tiny_image, tmp_path_factory):
    with closing(Nas(tmp_path_factory.mktemp("nas"), "10.77.0.1", ("ip", "netns", "exec", switch.namespace))) as nas:
        lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
        lab.options["NOVA0_VOLUME_BACKENDS"] = f"auto,nas:iscsi:{nas.settings}"
        try:
            lab.start()
            with lab.first.inside():
                made = RealCloud(lab)
                made.nas = nas
                yield made
        finally:
            lab.end()


def test_the_openstack_client_manages_and_unmanages_a_lun(cloud):
    def openstack(*words):
        command = [f"{os.environ['NOVA0_TEST_CLIENTS']}/openstack", "--os-cloud=nova0-admin", "volume", *words]
        output = subprocess.check_output(command, env=cloud.lab.environment("lab1"), text=True)
        cloud.wait_idle()
        return output

    openstack("create", "--host=lab2@nas#nas", f"--remote-source=source-name={LUN}", "stock")
    assert openstack("list", "-fvalue", "-cStatus", "-cSize").split() == ["available", "2"]
    openstack("delete", "--remote", "stock")
    assert not cloud.sql("SELECT id FROM volume")


@pytest.mark.covers("S254")
def test_a_guest_loses_no_write_through_migrations_a_nas_restart_and_a_database_restore(cloud, tmp_path):
    cloud.nova0("launch", "tiny", "one", "--flavor", "small")
    cloud.nova0("backup", str(tmp_path / "before.tar"))
    assert "cannot be opened" in cloud.lab.refusal("lab1", "volume", "manage", "media", "nas", f"{LUN}7")
    volume = json.loads(cloud.nova0("volume", "manage", "media", "lab2@nas", LUN, "--json"))["id"]
    cloud.nova0("volume", "attach", "media", "one")
    writer = Writer(cloud, server := cloud.lab.servers()["one"]["id"], "lun")
    for _ in range(2):
        assert cloud.show(server)[HOST] != cloud.do(server, "os-migrateLive", LIVE)[HOST]
        writer.goes_on()
    cloud.nas.close()
    writer.stands_still(30)
    cloud.nas.start()
    writer.goes_on()
    kill_connector(cloud, volume)
    writer.goes_on()
    assert "media is left out" in cloud.nova0("backup", "--all", str(tmp_path / "all"), "--json")
    assert "iSCSI" in cloud.lab.refusal("lab1", "export", "--volume", "media", str(tmp_path / "media.qcow2"))

    cloud.nova0("restore", str(tmp_path / "before.tar"), "--yes")
    cloud.nova0("store", "accept")
    [(lun, sessions)] = cloud.sql("SELECT lun, lun_sessions FROM volume")
    assert lun == LUN and len(json.loads(sessions)) == 1
    cloud.nova0("drain", "lab2")
    assert cloud.sql("SELECT host FROM volume") == [("lab1",)]
    writer.goes_on()
    writer.end()
    assert not run("grep", "-rlFD", "skip", "-f-", *map(str, cloud.host_dirs.values()), given=SECRET, check=False)
    cloud.nova0("volume", "detach", "media")
    cloud.nova0("volume", "unmanage", "media")
    writer.found_in(cloud.nas.disk)
    assert cloud.nas.sessions() == 0
