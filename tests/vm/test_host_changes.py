"""nova0 changes nothing on its machine that the manual does not list."""

import pwd
import subprocess
import sys

import pytest

from tests.vm.test_debian13 import FRESH, INSTALL

pytestmark = pytest.mark.root
# The program has a /dev/null of its own, which an earlier release has given away.
SERVE = """
import os, sys
from pathlib import Path
from nova0.host.network import dnsmasq
from nova0.system import mounts
os.umask(0)
mounts.enter_private_namespace()
os.mknod(null := f"{mounts.SCRATCH}/null", 0o20666, os.makedev(1, 3))
os.chown(null, int(sys.argv[1]), 0)
mounts.attach(mounts.clone(os.open(null, os.O_PATH)), "/dev/null")
dnsmasq.reclaim_null_device()
server = dnsmasq.Dhcp("lab", Path(mounts.SCRATCH, "network"))
server.keep(dnsmasq.Place("", "# test"))
print(Path("/proc", str(server.pid()), "status").read_text().partition("Uid:")[2].split()[0], *os.stat(null)[::4][:2])
server.stop()
"""


@pytest.mark.parametrize("owner", ["root", "nobody"])
def test_the_null_device_belongs_to_root_while_dnsmasq_runs_as_nobody(owner):
    command = ["unshare", "--net", sys.executable, "-c", SERVE, str(pwd.getpwnam(owner).pw_uid)]
    user, mode, device_owner = map(int, subprocess.check_output(command).split())
    assert (user, mode, device_owner) == (pwd.getpwnam("nobody").pw_uid, 0o20666, 0)


@pytest.mark.long
def test_the_demo_changes_only_what_the_manual_lists():
    prepare = f"scripts/demo --prepare && {INSTALL} lxc e2fsprogs && nova0 image build tiny --container --output /srv"
    cloud = "unshare --net python3 tests/vm/host_changes.py"
    assert subprocess.run([FRESH, "sh", "-c", f"{prepare} && {cloud}"]).returncode == 0
