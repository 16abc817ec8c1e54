"""The README's commands launch a Debian cloud-init server that works. The mirror and the DNS server are local."""

import hashlib
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.vm.hosts import run
from tests.vm.test_three_hosts import NOVA0, Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
SITE, NAME, ADDRESS = "10.77.0.1", "packages.example", "192.0.2.7"


@pytest.fixture
def mirror(tmp_path):
    """Return a directory that has a newly built image under the name of Debian's current one."""
    directory = tmp_path / "mirror/images/cloud/trixie/latest"
    run(str(NOVA0), "image", "build", "debian", "--output", str(directory), timeout_s=1800)
    image = (directory / "debian.qcow2").rename(directory / "debian-13-genericcloud-amd64.qcow2")
    (directory / "SHA512SUMS").write_text(f"{hashlib.sha512(image.read_bytes()).hexdigest()}  {image.name}\n")
    return tmp_path / "mirror"


@pytest.fixture
def lab(mirror, switch, capability_cache, tiny_image):
    made = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    made.options |= {"NOVA0_IMAGE_MIRROR": f"http://{SITE}:8000", "no_proxy": f"{SITE},127.0.0.1"}
    dns = ["dnsmasq", "-k", "-C", "/dev/null", "--pid-file", "--no-resolv", f"--host-record={NAME},{ADDRESS}"]
    http = [sys.executable, "-m", "http.server", "--bind", SITE, "--directory", str(mirror)]
    with ExitStack() as stack:
        settings = Path("/etc/netns", made.first.namespace)  # `ip netns exec` mounts these files over those of /etc.
        settings.mkdir(parents=True)
        stack.callback(shutil.rmtree, settings)
        (settings / "resolv.conf").write_text(f"nameserver {SITE}\n")
        for server in (dns, http):
            process = stack.enter_context(subprocess.Popen(["ip", "netns", "exec", switch.namespace, *server]))
            stack.callback(process.kill)
        stack.callback(made.end)
        made.start()
        yield made


@pytest.mark.covers("S240")
def test_it_resolves_names_runs_its_user_data_grows_its_disk_and_accepts_the_key(lab, tmp_path):
    (tmp_path / "user-data").write_text(f"#!/bin/sh\ngetent hosts {NAME} > /run/resolved\n")
    lab.nova0("lab1", "image", "add", "debian", timeout_s=600)
    lab.nova0("lab1", "launch", "debian", "web", "--user-data", str(tmp_path / "user-data"), timeout_s=600)

    def ssh(command):
        return lab.nova0("lab1", "ssh", "web", command, check=False, timeout_s=300)

    def log():
        return lab.nova0("lab1", "log", "web")[-3000:]

    result = wait_until(lambda: ssh("cat /run/cloud-init/result.json"), log, timeout_s=1200, interval_s=10)
    assert '"errors": []' in result
    assert ssh("cat /run/resolved").split() == [ADDRESS, NAME]
    assert ssh("getent ahostsv4 web.demo.nova0.internal").split()[0] in lab.nova0("lab1", "ps")
    disk, root = map(int, ssh("lsblk -bdno SIZE /dev/vda; df -B1 --output=size / | tail -n 1").split())
    assert disk > 4 << 30 and root > 0.9 * disk
