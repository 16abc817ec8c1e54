"""Boots Debian 13 with Xen in an emulated machine on a test switch, and runs commands in its dom0."""

import contextlib

from tests.vm import emulated_machine
from tests.vm.hosts import run
from tests.vm.test_debian13 import INSTALL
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
echo 'UsePAM no' > /etc/ssh/sshd_config.d/fast.conf
mkdir /etc/nova0
printf '[DEFAULT]\\nstart_timeout_s = 900\\nwatchdog_s = 300\\nreserved_host_memory_mb = 64\\n' > /etc/nova0/nova0.conf
systemctl mask libvirt-guests xendomains
mkfifo /srv/done
"""


@contextlib.contextmanager
def booted(switch, tiny_image, work):
    """Yield the machine's dom0. At the end, fail if AppArmor has denied anything."""
    files = str(work / "files.tar")
    run("tar", "-cf", files, f"-C{tiny_image.kernel.parent}", "tiny.vmlinuz", "tiny.initrd")
    with emulated_machine.started(switch, work, PREPARE, "--xen", "--copy", files, "cat", "/srv/done") as dom0:
        wait_until(lambda: dom0.run("ls -d /etc/nova0-fresh/running", check=False), "dom0 has booted", 1800, 10)
        yield dom0
        dom0.run("echo > /srv/done", check=False)
        assert dom0.process.wait(600) == 0
