"""The confinement of a file server allows the setgid bit on the directories of its share, and nowhere else."""

import json
import os
import stat
import subprocess
import sys
from pathlib import Path
from uuid import uuid4

import pytest

from nova0.config import CONF
from nova0.host.shares import confinement, guard
from nova0.host.virt.lxc import directories, directory_mounts
from nova0.host.virt.lxc.setup import Setup
from nova0.objects.share import Share
from nova0.system import programs
from tests.waiting import wait_until

pytestmark = pytest.mark.root
GROUP = 4321
CONFINED = """
import os, sys
from nova0.host.shares import confinement
from nova0.system import mounts
mounts.enter_private_namespace()
confinement.confine(sys.argv[1], sys.argv[2] == "ro")
os.chdir(confinement.SOURCE)
os.execvp("sh", ["sh", "-ec", sys.argv[3]])
"""


@pytest.fixture
def shared(tmp_path):
    (directory := tmp_path / "shared").mkdir()
    os.chown(directory, 0, GROUP)
    directory.chmod(0o2775)
    return directory


def confined(directory, script, access="rw"):
    done = subprocess.run([sys.executable, "-c", CONFINED, directory, access, script], capture_output=True, text=True)
    return done.returncode, done.stderr


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_the_directories_of_a_group_keep_the_setgid_bit(shared):
    by_descriptor = f"{sys.executable} -c 'import os; os.fchmod(os.open(\"c\", 0), 0o2750)'"
    assert confined(shared, f"mkdir a c; chmod g+w a; chmod 775 a; cp -a a b; {by_descriptor}") == (0, "")
    assert [mode(shared / name) for name in "abc"] == [0o2775, 0o2775, 0o2750]

    def users():
        found = subprocess.run(["grep", "-ls", str(shared), *Path("/proc").glob("*/mountinfo")], capture_output=True)
        return found.stdout

    wait_until(lambda: not users(), "no process outlives the file server")


@pytest.mark.parametrize(
    "script",
    [
        "chmod 2755 file",
        "chmod 4755 file",
        "chmod 6755 directory",
        "chmod 2755 ../../..{outside}",
        "chmod 2755 {outside}",
        "cd {outside}; chmod 2755 .",
        "mknod zero c 1 5",
        "{python} -c 'import os; os.fchmod(os.open(\"file\", 0), 0o2755)'",
        "{python} -c 'import os; os.open(\"new\", os.O_CREAT, 0o2755)'",
    ],
)
def test_nothing_else_gets_a_special_mode(shared, script):
    (shared / "file").touch(0o600)
    for directory in (shared / "directory", outside := shared.parent / "outside"):
        directory.mkdir()
        directory.chmod(0o700)
    status, errors = confined(shared, script.format(outside=outside, python=sys.executable))
    assert status and "Operation not permitted" in errors
    assert {one.name: mode(one) for one in shared.iterdir()} == {"file": 0o600, "directory": 0o700}
    assert mode(outside) == 0o700


def test_a_host_with_a_supervisor_of_its_own_serves_shares_through_bindfs(shared):
    check = [*programs.python_module(directory_mounts.__name__), "check", "10", shared]
    for outer, reason in (([], ""), (programs.python_module(guard.__name__), directory_mounts.UNGUARDED)):
        assert [one["reason"] for one in json.loads(subprocess.check_output([*outer, *check]))] == [reason]


@pytest.mark.parametrize("is_mapped", [True, False])
def test_a_host_can_serve_all_directories_through_bindfs_without_the_guard(shared, is_mapped):
    share = Share(id=str(uuid4()), name="data", host="lab", kind="directory", source=str(shared), path="/data")
    CONF.set_override("map_shared_directories", is_mapped)
    try:
        directories.choose(setup := Setup(shares=[share]), {}, ())
    finally:
        CONF.clear_override("map_shared_directories")
    assert (bool(directories.guard_command(setup)), not setup.bindfs) == (is_mapped, is_mapped)


def test_a_search_that_takes_too_long_is_no_proof(shared):
    (shared / "file").touch()
    check = [*programs.python_module(directory_mounts.__name__), "check", "1e-9", shared]
    assert [one["reason"] for one in json.loads(subprocess.check_output(check))] == [directory_mounts.UNCHECKED]


def test_a_read_only_share_keeps_its_modes(shared):
    assert confined(shared, f"chmod 2777 {confinement.SOURCE} || chmod 2777 .", "ro")[0]
    assert mode(shared) == 0o2775
