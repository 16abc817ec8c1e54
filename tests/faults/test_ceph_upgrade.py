"""The hosts of the Ceph add-on are upgraded in turn from Debian 12 to 13, which takes Ceph from 16 to 18."""

import subprocess

import pytest

from tests.faults import ceph_site
from tests.faults.ceph_site import Writer
from tests.faults.debian13 import Debian13
from tests.faults.lab import tracebacks
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(3600)]


def releases(site):
    return [one["version"].partition(".")[0] for one in sorted(site.status()["disks"], key=lambda one: one["host"])]


def test_the_data_survives_the_upgrade_and_an_old_host_can_no_longer_join(tmp_path):
    if "version 16." not in subprocess.run(["ceph-osd", "--version"], capture_output=True, text=True).stdout:
        pytest.skip("the upgrade starts from the Ceph of Debian 12")
    debian13 = Debian13(tmp_path / "venv")
    with ceph_site.running() as site:
        first, second, third = site.first, site.add_host(), site.add_host()
        first.run("addon", "enable", "ceph", "--size", "4G")
        site.wait_until_safe()
        old = site.add_host()
        writers = []
        for machine, other in ((third, first), (first, second), (second, third)):
            writers.append(writer := Writer(site, other))
            machine.shut_down()
            debian13.install_on(machine)
            writer.wait()
            machine.power_on()
            site.wait_until_safe()
            print(f"the longest pause during the upgrade of {machine.name}:", writer.wait(), releases(site))
            writer.stop()
            first.run("volume", "create", machine.name, "1", "--type", "replicated")
            first.run("volume", "rm", machine.name, "--yes")
        assert releases(site) == ["18"] * 3
        for writer in writers:
            writer.verify(second)
        # If the last OSD was still starting when its host reported, the check that runs every 300 s completes this.
        wait_until(lambda: "require_osd_release reef" in first.ceph("osd", "dump"), timeout_s=420, interval_s=5)
        assert f"{old.name} has Ceph 16, which cannot join" in first.run("ceph", "add", old.name, code=1).stderr

        for machine in (first, second, third):
            machine.cut_power()
        for machine in (first, second, third):
            machine.power_on()
        site.wait_until_safe()
        first.run("ceph", "grow", "5G")
        site.wait_until_safe()
        first.run("ceph", "replace", second.name, "--yes")
        site.wait_until_safe()
        for writer in writers:
            writer.verify(second)
        wait_until(lambda: site.issues() == "[]", site.issues, timeout_s=120, interval_s=2)
        assert not tracebacks(site.all)
