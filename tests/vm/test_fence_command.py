"""A host that is cut off and runs on is switched off by the operator's program; only then its guest boots elsewhere."""

from __future__ import annotations

import shutil
import tempfile
import time
from pathlib import Path

import pytest

from tests.operations import checker
from tests.vm.test_live_migration import counting
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
POWER_STRIP = """#!/bin/sh
cd "$(dirname "$0")"; echo "$1 $2" >> calls
pids=$(ip netns pids "{prefix}-${{2#lab}}")
case $1 in
    off) [ -e stuck ] || kill -9 $pids || true ;;
    status) [ -n "$pids" ] && echo on || echo off ;;
esac
"""


@pytest.fixture(scope="module")
def real(switch, capability_cache, tiny_image):
    folder = Path(tempfile.mkdtemp(dir="/tmp"))
    (folder / "shared").mkdir()
    folder.chmod(0o711)
    (folder / "fence").write_text(POWER_STRIP.format(prefix=switch.prefix))
    (folder / "fence").chmod(0o700)
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent)
    lab.options = {
        "NOVA0_SHARED_STORAGE_PATH": str(folder / "shared"),
        "NOVA0_FENCE_COMMAND": str(folder / "fence"),
        "NOVA0_FENCE_AFTER_S": "5",
    }
    try:
        yield from counting(lab, metadata={"HA_Enabled": "True"})
    finally:
        shutil.rmtree(folder)


@pytest.mark.timeout(900)
def test_it_boots_elsewhere_with_its_disk_once_its_host_is_seen_to_be_off(real):
    folder, log = real.shared.parent, real.controller_dir / "log/controller.log"
    real.ssh("echo precious > /root/data; sync")
    (folder / "stuck").touch()
    with real.cut_off("lab2"):
        wait_until(
            lambda: "printed 'on', not off" in log.read_text(), "the first try fails", timeout_s=120, interval_s=0.5
        )
        assert (real.running(), real.sql("SELECT 1 FROM migration")) == (["lab2"], [])
        (folder / "stuck").unlink()
        wait_until(
            lambda: (folder / "calls").read_text().count("off lab2") == 2,
            "it is tried again",
            timeout_s=120,
            interval_s=0.1,
        )
        began = time.monotonic()
        wait_until(
            lambda: real.sql("SELECT 1 FROM migration WHERE status = 'done'"),
            "it is evacuated",
            timeout_s=120,
            interval_s=0.1,
        )
        print(f"\nrunning elsewhere {time.monotonic() - began:.1f} s after its host was switched off")
        assert real.place() != "lab2" and real.ssh("cat /root/data") == "precious"
    real.lab.nova0("lab2", "up", "--daemon")
    real.fence("lab2", False)
    checker.settle(real)
    assert real.guests("lab2") == {} and real.ssh("cat /root/data") == "precious"
