"""The lxc driver reports how containers exit, and holds back the next start of one that keeps restarting."""

import base64
import json
import os
import signal
from pathlib import Path

import pytest

from nova0.host.virt.driver_loader import load_driver
from nova0.host.virt.lxc import counters, disk_faults, exits
from nova0.objects.errors import DriverError
from nova0.objects.host import Exits
from nova0.objects.states import PowerState
from tests import oci
from tests.vm.test_container_images import archives, host  # noqa: F401 - These are fixtures.
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, oci.needs_tools]


def program(host, number, script, restart="no", **how):  # noqa: F811
    settings = json.dumps({"command": [script], "restart": restart})
    return host.start(number, "docker", user_data=base64.b64encode(settings.encode()).decode(), **how).uuid


def exits_when_off(driver, uuid):
    assert driver.guest(uuid).off.wait(60)
    return driver.find(uuid).exits


def restart_agent(host):  # noqa: F811
    host.driver.close()
    host.driver = load_driver("lxc", "lab1", "images", host.directory)[0]


def test_each_way_to_end_has_its_status_also_for_a_new_agent(host):  # noqa: F811
    failed, done, stopped = (program(host, n, one) for n, one in enumerate(("exit 3", "true", "sleep 999"), 1))
    missing = program(host, 4, "x", config={"Entrypoint": ["/missing"]})
    killed, halted = host.start(5), host.start(6)
    host.driver.cut_power(stopped)
    os.kill(int(host.driver.init_pid(host.driver.guest(killed.uuid))), signal.SIGKILL)
    host.shell(halted, "(sleep 1; poweroff -f) >/dev/null 2>&1 &")
    expected = {
        failed: Exits(last_status=3, failure="its program exited with status 3"),
        done: Exits(last_status=0),
        stopped: Exits(),
        missing: Exits(last_status=127, failure="its program could not be executed (status 127)"),
        killed.uuid: Exits(last_status=137, failure="its init process was killed by signal 9 (status 137)"),
        halted.uuid: Exits(last_status=0),
    }
    assert {uuid: exits_when_off(host.driver, uuid) for uuid in expected} == expected
    restart_agent(host)
    (host.driver.guest(failed).directory / exits.RECORD).unlink()  # The start.sh of release 0.4.0 writes none.
    assert {uuid: exits_when_off(host.driver, uuid) for uuid in expected} == expected


def test_a_restarted_program_fails_until_it_runs_steadily(host, monkeypatch):  # noqa: F811
    uuid = program(host, 1, "[ -e /www/ran ] && exec sleep 999; touch /www/ran; exit 3", "always")
    job = program(host, 2, "true", "always")
    guest, failure = host.driver.guest(uuid), "its program exited with status 3"
    wait_until(lambda: host.driver.find(uuid).exits.restarts and counters.init_age_s(guest))
    assert host.driver.find(uuid).exits == Exits(restarts=1, last_status=3, failure=failure, is_restarting=True)
    monkeypatch.setattr(exits, "MAX_STEADY_S", 0)
    assert host.driver.find(uuid).exits == Exits(restarts=1, last_status=3)
    wait_until(lambda: host.driver.find(job).exits.restarts > 1)
    assert not host.driver.find(job).exits.failure


def test_only_a_users_pause_holds_back_the_next_start_after_the_agent_has_gone(host):  # noqa: F811
    def restarts(uuid):
        return host.driver.find(uuid).exits.restarts

    paused, copied = (program(host, number, "exit 3", "always") for number in (1, 2))
    for _ in range(10):  # The pause meets the container in all stages of its loop.
        host.driver.pause(paused)
        (host.driver.guest(paused).directory / "delay").write_text("1")
        host.driver.unpause(paused)
    host.driver.guest(copied).is_being_copied = True
    for uuid in (paused, copied):
        host.driver.pause(uuid)
        (host.driver.guest(uuid).directory / "delay").write_text("1")
    before = {uuid: restarts(uuid) for uuid in (paused, copied)}
    host.driver.close()
    # The kernel's freezer is not a hold, and stays until the next agent thaws the container.
    disk_faults.set_frozen(host.driver.guest(copied), False)
    wait_until(lambda: restarts(copied) > before[copied] + 2)
    restart_agent(host)
    assert host.driver.find(paused).power_state == PowerState.PAUSED and restarts(paused) <= before[paused] + 1
    host.driver.unpause(paused)
    wait_until(lambda: restarts(paused) > before[paused] + 1)
    for uuid in (paused, copied):
        host.driver.remove(uuid)
        assert not list(Path("/sys/fs/cgroup").rglob(f"lxc.monitor.{uuid}*"))


def test_the_script_of_another_installation_is_not_trusted_to_wait_and_a_start_replaces_it(host):  # noqa: F811
    guest = host.driver.guest(program(host, 1, "exit 3", "always"))
    command = guest.definition.command
    host.driver._save(guest, command=[word.replace("/lxc/start.sh", "/lxc/../lxc/start.sh") for word in command])
    with pytest.raises(DriverError, match=r"another installation .* `nova0 restart"):
        wait_until(lambda: host.driver.if_running(guest, int))
    host.driver.reset(guest.uuid)
    assert guest.definition.command == command
