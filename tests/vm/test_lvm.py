"""Runs the tests of the lvm volume driver in an emulated machine, whose kernel has device-mapper."""

import subprocess

import pytest

from tests.vm.test_debian13 import FRESH, INSTALL

pytestmark = [pytest.mark.root, pytest.mark.long]
PREPARE = f"scripts/demo --prepare && {INSTALL} lvm2 thin-provisioning-tools"
PYTHON = "/opt/nova0-demo/venv/bin/python"


def test_the_driver_passes_the_contract_and_the_kill_test_on_a_thin_pool():
    before = f"{PREPARE} && {PYTHON} -m pip install -qe '.[test]'"
    command = [PYTHON, "-m", "pytest", "-vv", "--timeout=1800", "--tier=full", "tests/vm/debian13_lvm.py"]
    assert subprocess.run([FRESH, "--vm", "--before", before, *command], check=False).returncode == 0


@pytest.mark.covers("S254")
def test_a_guest_keeps_its_writes_through_kills_a_reboot_a_backup_and_a_migration():
    assert subprocess.run([FRESH, "--vm", "--before", PREPARE, "tests/vm/debian13_lvm.sh"], check=False).returncode == 0
