"""Clones the image of `nova0 image build debian`."""

import json
import time

import pytest

from nova0.host.image import debian
from nova0.objects.instant import PROTOCOL_PROPERTY
from tests.vm.test_instant_cloud import InstantCloud
from tests.vm.test_three_hosts import Lab

pytestmark = [pytest.mark.root, pytest.mark.long]
UNIQUE = "cat /etc/machine-id /proc/sys/kernel/random/boot_id; cut -d' ' -f2 /etc/ssh/ssh_host_ed25519_key.pub"


def test_debian_clones_differ_and_apply_their_key_and_user_data(switch, capability_cache, tiny_image, tmp_path):
    disk = debian.build(tmp_path)
    (tmp_path / "data").write_text("#cloud-config\nruncmd: [[touch, /run/user-data-ran]]\n")
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    lab.options["NOVA0_INSTANT__TEMPLATE_TIMEOUT"] = "600"
    try:
        lab.start()
        with lab.first.inside():
            cloud, unique = InstantCloud(lab), set()
            cloud.nova0("image", "add", str(disk), "--name", "debian", "--user", debian.USER)
            [(image,)] = cloud.sql("SELECT id FROM image WHERE name = 'debian'")
            cloud.change_image("add", PROTOCOL_PROPERTY, debian.MACHINE_PROPERTIES[PROTOCOL_PROPERTY], image)
            for name, instant in (("first", True), ("second", True), ("cold", False)):
                options = ["--memory", "1G", "--disk", "4G", "--user-data", str(tmp_path / "data"), "--wait", "--json"]
                options += ["--timeout", "900", *["--instant"] * instant]
                made = json.loads(lab.nova0("lab1", "launch", "debian", name, *options, timeout_s=930))
                print(name, made["stages"])
                assert made["instant"] is instant, cloud.console(made["id"])[:300]
                assert cloud.ssh("hostname; ls /run/user-data-ran", name).split() == [name, "/run/user-data-ran"]
                assert '"errors": []' in cloud.ssh("cat /run/cloud-init/result.json", name)
                assert int(cloud.ssh("df --output=size -BM / | tail -1", name).rstrip("M")) > 3500
                before = time.time()
                assert before - 5 < int(cloud.ssh("date +%s", name)) < time.time() + 2
                unique.update(cloud.ssh(UNIQUE, name).split())
                cloud.nova0("rm", name)
            assert len(unique) == 9, sorted(unique)
    finally:
        lab.end()
