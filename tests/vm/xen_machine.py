"""Boots Debian 13 with Xen in an emulated machine on a test switch, and runs commands in its dom0."""

import contextlib
import os
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.vm.hosts import run
from tests.vm.test_debian13 import FRESH, INSTALL, VM_ADDRESS, connect_options
from tests.waiting import wait_until

# The first four lines follow docs/how-to/xen.md.
PREPARE = f"""
apt-get update -q
{INSTALL} xen-system-amd64 linux-image-amd64 libvirt-daemon-driver-xen qemu-system-xen grub-xen-host
echo 'XENCONSOLED_ARGS=--log=guest' >> /etc/default/xen
echo '/usr/libexec/xen-qemu-system-i386 PUx,' >> /etc/apparmor.d/local/usr.sbin.libvirtd
. scripts/prepare.sh
{INSTALL} openssh-server python3-venv python3-libvirt $(host_packages)
python3 -m venv --system-site-packages /opt/nova0
/opt/nova0/bin/pip install -q -e . pytest
python3 -m compileall -q nova0 agents
ln -s /opt/nova0/bin/nova0 /usr/local/bin
tar -C /srv -xf /srv/files.tar
install -D /srv/key.pub /root/.ssh/authorized_keys
echo 'UsePAM no' > /etc/ssh/sshd_config.d/fast.conf
mkdir /etc/nova0
printf '[DEFAULT]\\nstart_timeout_s = 900\\nwatchdog_s = 300\\nreserved_host_memory_mb = 64\\n' > /etc/nova0/nova0.conf
systemctl mask libvirt-guests xendomains
mkfifo /srv/done
"""


@dataclass
class Dom0:
    namespace: str
    key: Path

    def run(self, script, check=True, given=""):
        options = ["BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR"]
        ssh = ["ssh", "-F", "none", "-i", str(self.key), *(f"-o{one}" for one in options), f"root@{VM_ADDRESS}"]
        return run("ip", "netns", "exec", self.namespace, *ssh, script, check=check, timeout_s=1800, given=given)


@contextlib.contextmanager
def booted(switch, tiny_image, work):
    """Yield the machine's dom0. At the end, fail if AppArmor has denied anything."""
    dom0, files = Dom0(switch.namespace, work / "key"), str(work / "files.tar")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(dom0.key))
    run("tar", "-cf", files, f"-C{work}", "key.pub", f"-C{tiny_image.kernel.parent}", "tiny.vmlinuz", "tiny.initrd")
    connect, address = connect_options(switch)
    words = ["--vm", "--xen", *connect, "--copy", files, "--before", PREPARE + address, "cat", "/srv/done"]
    with subprocess.Popen([FRESH, *words], stdin=subprocess.DEVNULL, start_new_session=True) as machine:

        def is_up():
            assert machine.poll() is None, "the machine has stopped"
            return dom0.run("ls -d /etc/nova0-fresh/running", check=False)

        try:
            wait_until(is_up, "dom0 has booted", 1800, 10)
            yield dom0
            dom0.run("echo > /srv/done", check=False)
            assert machine.wait(600) == 0
        finally:
            if machine.poll() is None:
                os.killpg(machine.pid, signal.SIGTERM)
