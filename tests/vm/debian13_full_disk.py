"""Repeats the tests of full disks with Debian's kernel, cgroup v2 and AppArmor, and adds a real thin pool.

test_debian13.py runs this file in an emulated machine.
"""

from pathlib import Path

import pytest

from nova0.objects.states import PowerState
from tests.vm.debian13_lvm import GROUP, POOL, group  # noqa: F401 - This is a fixture.
from tests.vm.hosts import run
from tests.vm.test_container_full_disk import (  # noqa: F401 - These are a fixture and tests.
    start,
    test_a_container_that_waits_can_be_killed_and_keeps_its_flushed_data,
    test_a_full_disk_pauses_a_container_and_loses_no_write,
    test_a_new_agent_resumes_the_container_unless_its_user_has_paused_it,
    test_a_read_only_file_system_is_a_health_issue_until_a_restart_repairs_it,
)


@pytest.fixture
def archives():
    return {"bare": (Path("/srv/tiny.tar"), {})}


def test_a_full_thin_pool_pauses_its_container_and_loses_no_write(group, start, tmp_path):  # noqa: F811
    run("lvcreate", "--type=thin-pool", "--size=4M", f"--name={POOL}")
    run("lvchange", "--errorwhenfull=y", POOL)  # Otherwise, the kernel waits for a minute before it fails a write.
    run("lvcreate", "--virtualsize=64M", f"--thinpool={POOL}", "--name=volume")
    device = run("pvs", "--noheadings", "--options=pv_name", f"--select=vg_name={GROUP}").strip()
    one = start()
    one.attach_volume(tmp_path / "socket", f"/dev/{GROUP}/volume")
    one.write("/srv")
    assert "its volume on /srv" in one.await_state(PowerState.PAUSED)
    run("lvextend", f"--devices={device}", "--size=128M", POOL)  # A scan of all devices would wait for the volume.
    one.await_state(PowerState.RUNNING)
    one.await_write()
    one.assert_kept("/srv")
