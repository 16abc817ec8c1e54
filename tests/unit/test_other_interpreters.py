"""A process that confines itself works with a Python that is installed where only its owner can read it."""

import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests.foreign_images import ROOT, tar
from tests.unit.test_unpacking import unpack as unpack

REPO = Path(__file__).parents[2]
# These tests cover each process that confines itself or changes its user.
CONFINED = [
    "tests/unit/test_unpacking.py",
    "tests/unit/test_container_sizes.py",
    "tests/unit/cli/test_import_formats.py",
    "tests/api/test_image_unpacking.py",
    "tests/api/test_saved_images.py",
    "tests/vm/test_container_images.py",
    "tests/vm/test_host_dns.py",
    "tests/vm/test_udp_flows.py",
    "tests/vm/test_shared_directories.py",
    "tests/vm/test_direct_volumes.py",
]


@pytest.fixture(scope="module")
def private_python(tmp_path_factory):
    """Return a copy of this interpreter in a directory of mode 700, as pyenv, uv and conda install it for root."""
    prefix, library = tmp_path_factory.mktemp("python"), Path(sysconfig.get_path("stdlib"))
    omitted = shutil.ignore_patterns("site-packages", "test", "config-*", "*.opt-*")
    shutil.copytree(library, copy := prefix / "lib" / library.name, ignore=omitted, ignore_dangling_symlinks=True)
    (prefix / "bin").mkdir()
    python = shutil.copy(Path(sys.executable).resolve(), prefix / "bin/python3")
    for tool in ("registry", "cloud-init"):
        (prefix / tool).symlink_to(Path(sys.prefix, tool))
    (copy / "sitecustomize.py").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})")
    script = Path(sys.executable).with_name("nova0")
    Path(shutil.copy(script, prefix / "bin")).write_text(f"#!{python}\n" + script.read_text().partition("\n")[2])
    prefix.chmod(0o700)
    assert subprocess.check_output([python, "-c", "import os; print(os.__file__)"], text=True).startswith(str(copy))
    return str(python)


@pytest.mark.parametrize("for_tenant", [False, True])
def test_a_proxmox_container_is_unpacked(unpack, private_python, monkeypatch, for_tenant):
    monkeypatch.setattr(sys, "executable", private_python)
    monkeypatch.setattr(sys, "path", [sysconfig.get_path("purelib"), str(REPO)])  # The worker inherits this path.
    _, hardware = unpack(tar(ROOT | {"etc/vzdump/pct.conf": b"\xef\xbb\xbfcores: 3\n"}), for_tenant=for_tenant)
    assert hardware.vcpus == 3


@pytest.mark.long
def test_all_confined_processes_pass_their_tests(private_python):
    command = [private_python, "-m", "pytest", "--tier", "full", "--timeout=600", *CONFINED]
    assert subprocess.run(command, cwd=REPO).returncode == 0
