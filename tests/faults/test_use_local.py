"""Compares a host that has its own process with one that runs in the controller's process."""

import statistics
import time
from contextlib import ExitStack

import pytest

from nova0 import __version__
from nova0.cli.machine import processes
from tests.faults.lab import boot, tracebacks
from tests.machine import FakeMachine
from tests.waiting import wait_until

pytestmark = [pytest.mark.once, pytest.mark.full]


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    """Return a running machine for each value of `[conductor] use_local`."""
    with ExitStack() as stack:
        started = {}
        for use_local in (False, True):
            machine = started[use_local] = FakeMachine(tmp_path_factory.mktemp("mode") / "lab1")
            stack.callback(machine.kill)
            (machine.folder / "mode.conf").write_text(f"[conductor]\nuse_local = {use_local}\n")
            machine.run("--config-file", str(machine.folder / "mode.conf"), "up", "--daemon", "--port", machine.port)
        yield started


def delete(machine, cloud, server):
    cloud.delete("compute", f"/servers/{server}")
    wait_until(lambda: not machine.guests() and not cloud.get("compute", "/servers")["servers"], "the server is gone")


@pytest.mark.covers("S018", "S218", "S219", "S220")
@pytest.mark.parametrize("use_local", [False, True])
def test_the_same_operations_work_in_both_modes(machines, use_local):
    machine = machines[use_local]
    assert (processes.holder(machine.state, "host") == processes.holder(machine.state, "controller")) == use_local
    cloud = machine.cloud()
    server = boot(cloud, "web")

    def show():
        return cloud.get("compute", f"/servers/{server}")["server"]

    for action, status in (
        ({"os-stop": None}, "SHUTOFF"),
        ({"os-start": None}, "ACTIVE"),
        ({"resize": {"flavorRef": "84"}}, "VERIFY_RESIZE"),
        ({"confirmResize": None}, "ACTIVE"),
        ({"rebuild": {"imageRef": show()["image"]["id"]}}, "ACTIVE"),
        ({"shelve": None}, "SHELVED_OFFLOADED"),
        ({"unshelve": None}, "ACTIVE"),
    ):
        cloud.ask("POST", "compute", f"/servers/{server}/action", json=action)
        wait_until(
            lambda status=status: show().items() >= {"status": status, "OS-EXT-STS:task_state": None}.items(), show
        )
    history = cloud.get("compute", f"/servers/{server}/os-instance-actions")["instanceActions"]
    assert not any(one["message"] for one in history) and machine.guests() == [server]
    delete(machine, cloud, server)
    assert not tracebacks([machine])


@pytest.mark.covers("S044")
@pytest.mark.parametrize("process", ["controller", "host"])
def test_a_process_logs_its_version_when_it_starts(machines, process):
    assert f"nova0 {__version__}" in machines[False].log(process)


@pytest.mark.covers("S213")
@pytest.mark.timing
@pytest.mark.long
def test_a_separate_host_process_does_not_slow_down_boots(machines):
    """The modes take turns, so that other load affects both. The margin allows for the noise of a 95th percentile."""
    clouds, seconds = {mode: machine.cloud() for mode, machine in machines.items()}, {False: [], True: []}
    for mode in [False, True] * 100:
        began = time.monotonic()
        server = boot(clouds[mode], "web")
        seconds[mode].append(time.monotonic() - began)
        delete(machines[mode], clouds[mode], server)
    remote, local = (statistics.quantiles(seconds[mode], n=20)[-1] for mode in (False, True))
    print(f"95th percentile of a boot: {remote:.3f} s, and {local:.3f} s with use_local")
    assert remote < 1.25 * local
