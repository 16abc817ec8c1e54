"""Clones the image of `nova0 image build debian`."""

import json
import time

import pytest

from nova0.host.image import debian
from nova0.objects.instant import PROTOCOL_PROPERTY, SSH_READY_NOTE
from tests.vm.test_instant_cloud import InstantCloud
from tests.vm.test_three_hosts import Lab

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(3600)]
UNIQUE = "cat /etc/machine-id /proc/sys/kernel/random/boot_id; cut -d' ' -f2 /etc/ssh/ssh_host_ed25519_key.pub"
ALIKE = (
    "id; getent passwd debian; sudo id -u; cat .ssh/authorized_keys /etc/hosts; stat -c '%a %U' . .ssh .ssh/*; "
    "ls /etc/ssh /etc/cloud/cloud.cfg.d; ip route show default | cut -d' ' -f1-7; systemctl --failed"
)
USER_DATA = "#cloud-config\nruncmd: [[touch, /run/user-data-ran]]\n"


def test_debian_clones_differ_and_apply_their_key_and_user_data(switch, capability_cache, tiny_image, tmp_path):
    disk = debian.build(tmp_path)
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    lab.options["NOVA0_INSTANT__TEMPLATE_TIMEOUT"] = "600"
    try:
        lab.start()
        with lab.first.inside():
            cloud, unique, alike = InstantCloud(lab), set(), set()
            cloud.nova0("image", "add", str(disk), "--name", "debian", "--user", debian.USER)
            [(image,)] = cloud.sql("SELECT id FROM image WHERE name = 'debian'")
            cloud.change_image("add", PROTOCOL_PROPERTY, debian.MACHINE_PROPERTIES[PROTOCOL_PROPERTY], image)
            for name, instant in (("first", True), ("second", True), ("late", True), ("cold", False)):
                (tmp_path / "data").write_text(USER_DATA + "bootcmd: [ls]\n" * (name == "late"))
                options = ["--memory", "1G", "--disk", "4G", "--user-data", str(tmp_path / "data"), "--json"]
                options += [
                    "--timeout",
                    "900",
                    *["--instant"] * instant,
                    "--early-login" if name == "second" else "--wait",
                ]
                made = json.loads(lab.nova0("lab1", "launch", "debian", name, *options, timeout_s=930))
                print(name, made["stages"])
                assert made["instant"] is instant, cloud.console(made["id"])[:300]
                assert (SSH_READY_NOTE in cloud.console(made["id"])) is (name in ("first", "second"))
                if name == "second":  # One session outlasts cloud-init, which must keep the host key.
                    script = f"sudo true && {UNIQUE}; until [ -e /run/cloud-init/result.json ]; do sleep 2; done"
                    early = lab.nova0("lab1", "ssh", name, script, timeout_s=900)
                    assert early.split() == cloud.ssh(UNIQUE, name).split()
                assert cloud.ssh("hostname; ls /run/user-data-ran", name).split() == [name, "/run/user-data-ran"]
                assert '"errors": []' in cloud.ssh("cat /run/cloud-init/result.json", name)
                assert int(cloud.ssh("df --output=size -BM / | tail -1", name).rstrip("M")) > 3500
                before = time.time()
                assert before - 5 < int(cloud.ssh("date +%s", name)) < time.time() + 2
                unique.update(cloud.ssh(UNIQUE, name).split())
                alike.add(cloud.ssh(ALIKE, name))
                cloud.nova0("rm", name)
            assert len(unique) == 12, sorted(unique)
            assert len(alike) == 1, "\n\n".join(alike)
    finally:
        lab.end()
