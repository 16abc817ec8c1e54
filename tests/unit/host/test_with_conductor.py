"""Controller and host together: the real conductor and a real host, on one bus."""

from __future__ import annotations

import os
from types import SimpleNamespace

import gevent
import pytest
from nova0.agents.images import ImagesAgent

from nova0.controller.compute import start_permission
from nova0.controller.db.compute_tables import ActionRow, InstanceRow
from nova0.controller.image.catalogue import ref
from nova0.controller.scheduler.hosts import claims
from nova0.host.compute import disk_errors
from nova0.host.compute.compute_host import ComputeHost
from nova0.host.operations import adopt
from nova0.host.virt import fake
from nova0.mesh.errors import NotAllowed, Unreachable
from nova0.objects.errors import ControllerUnavailable, DriverError, ImageUnusable, InstanceNotFound, StartRefused
from nova0.objects.states import PowerState, VmState
from nova0.rpcapi.conductor import ConductorAPI
from nova0.rpcapi.images import ImagesAPI
from tests.registered_images import register_file
from tests.unit.conductor.conftest import Cloud
from tests.unit.host.lab import kill_host, start_host
from tests.waiting import wait_until


class WholeCloud(Cloud):
    """A cloud whose hosts are machines with the fake driver."""

    def __init__(self, tmp_path) -> None:
        self.machines: list[ComputeHost] = []
        super().__init__(tmp_path)

    def machine(self, name: str) -> ComputeHost:
        made = start_host(self.net, name, self.tmp_path / name)
        self.machines.append(made)
        assert made.adoption.adopted.wait(30)
        return made

    def kill(self, machine: ComputeHost) -> None:
        kill_host(machine)
        self.machines.remove(machine)

    def close(self) -> None:
        for machine in list(self.machines):
            self.kill(machine)
        super().close()


@pytest.fixture
def cloud(tmp_path):
    made = WholeCloud(tmp_path)
    yield made
    made.close()


@pytest.mark.covers("S002", "S081")
def test_a_server_lives_and_ends(cloud):
    machine = cloud.machine("lab1")
    uuid = cloud.boot()
    row = cloud.settled(uuid)
    assert (row.vm_state, row.host, row.power_state) == (VmState.ACTIVE, "lab1", PowerState.RUNNING)
    for kind, state, power in (
        ("stop", VmState.STOPPED, PowerState.SHUTDOWN),
        ("start", VmState.ACTIVE, PowerState.RUNNING),
        ("pause", VmState.PAUSED, PowerState.PAUSED),
        ("unpause", VmState.ACTIVE, PowerState.RUNNING),
    ):
        cloud.ask(kind, uuid, {"shutdown_timeout_s": 0} if kind == "stop" else None)
        wait_until(lambda state=state: cloud.row(uuid).vm_state == state and cloud.row(uuid).task_state is None)
        assert machine.driver.find(uuid).power_state == power
    cloud.ask("delete", uuid)
    wait_until(lambda: cloud.row(uuid).deleted_at)
    assert {kind: found for kind, found in machine.guests.inventory().items() if found} == {}


@pytest.mark.covers("S215", "S290")
def test_a_guest_that_dies_by_itself_is_stopped_in_the_store(cloud):
    machine = cloud.machine("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    machine.driver.crash(uuid)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.STOPPED)


def last_action(cloud, uuid):
    """(action, message, finished) of what happened last to a server."""
    newest = ActionRow.select().where(ActionRow.instance_uuid == uuid).order_by(ActionRow.id.desc())
    row = cloud.store.read(newest.first)
    return row.action, row.message, row.finish_time is not None


@pytest.mark.covers("S290")
def test_a_guest_whose_disk_finds_no_space_is_shown_paused_and_why_and_goes_on_by_itself(cloud, monkeypatch):
    machine = cloud.machine("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    free = [0]
    monkeypatch.setattr(disk_errors, "LOOK_S", 0.05)
    monkeypatch.setattr(disk_errors.shutil, "disk_usage", lambda path: SimpleNamespace(free=free[0]))
    machine.driver.starve(uuid)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.PAUSED)
    action, message, finished = last_action(cloud, uuid)
    assert (action, finished) == ("pause", True)
    assert message == (
        "lab1: paused because there is no space for its disk: "
        "free space on this host, and the guest resumes automatically"
    )
    cloud.kill(machine)  # who is away meanwhile finds it again
    machine = cloud.machine("lab1")
    free[0] = 1 << 30
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.ACTIVE)
    assert machine.driver.find(uuid).power_state == PowerState.RUNNING
    assert last_action(cloud, uuid)[0] == "unpause"


@pytest.mark.covers("S290")
def test_a_guest_whose_disk_fails_is_tried_until_it_works_and_only_that_is_told(cloud, monkeypatch):
    monkeypatch.setattr(disk_errors, "LOOK_S", 0.02)
    monkeypatch.setattr(disk_errors, "TRY_S", 0.02)
    monkeypatch.setattr(disk_errors, "TRIES_S", (0.02, 0.1))
    machine = cloud.machine("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    driver, tries = machine.driver, []
    works = driver.unpause

    def fails(uuid):
        tries.append(uuid)
        if len(tries) == 3:
            works(uuid)

    monkeypatch.setattr(driver, "unpause", fails)
    driver.starve(uuid, fake.DISK_FAILS)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.PAUSED)
    assert "I/O error" in last_action(cloud, uuid)[1]
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.ACTIVE)
    actions = cloud.store.read(lambda: [row.action for row in ActionRow.select().order_by(ActionRow.id)])
    assert (len(tries), actions) == (3, ["create", "pause", "unpause"])


def test_a_guest_that_cannot_go_on_keeps_no_other_from_it(cloud, monkeypatch):
    monkeypatch.setattr(disk_errors, "LOOK_S", 0.02)
    monkeypatch.setattr(disk_errors, "TRY_S", 0.02)
    monkeypatch.setattr(disk_errors, "TRIES_S", (0.02, 0.1))
    machine = cloud.machine("lab1")
    hangs, works = cloud.boot(), cloud.boot()
    cloud.settled(hangs), cloud.settled(works)
    unpause = machine.driver.unpause

    def refuses(uuid):
        if uuid == hangs:
            raise DriverError("lab1: its monitor does not answer")
        unpause(uuid)

    monkeypatch.setattr(machine.driver, "unpause", refuses)
    for uuid in (hangs, works):
        machine.driver.starve(uuid, fake.DISK_FAILS)
    wait_until(lambda: machine.driver.find(works).power_state == PowerState.RUNNING)


@pytest.mark.covers("S290")
def test_a_guest_paused_by_others_is_shown_paused_and_may_be_unpaused(cloud, monkeypatch):
    monkeypatch.setattr(disk_errors, "LOOK_S", 0.05)
    machine = cloud.machine("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    machine.driver.pause(uuid)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.PAUSED)
    assert "paused unexpectedly" in last_action(cloud, uuid)[1]
    gevent.sleep(0.3)
    assert machine.driver.find(uuid).power_state == PowerState.PAUSED  # it does not wait for space: left alone
    cloud.ask("unpause", uuid)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.ACTIVE)


def test_what_a_person_at_the_host_starts_or_stops_while_the_controller_is_away_stays_so(cloud):
    machine = cloud.machine("lab1")
    (compute,) = [agent for agent in machine.agents() if agent.topic == "compute"]
    runs, off = cloud.boot(), cloud.boot()
    cloud.settled(runs), cloud.settled(off)
    cloud.ask("stop", off, {"shutdown_timeout_s": 0})
    wait_until(lambda: cloud.row(off).vm_state == VmState.STOPPED)
    cloud.crash()
    assert compute.stop_here(runs, 0).power_state == PowerState.SHUTDOWN
    assert compute.start_here(off).power_state == PowerState.RUNNING
    cloud.open()
    wait_until(lambda: (cloud.row(runs).vm_state, cloud.row(off).vm_state) == (VmState.STOPPED, VmState.ACTIVE))
    assert last_action(cloud, runs) == ("stop", "lab1: an operator stopped the server directly on the host", True)
    assert last_action(cloud, off) == ("start", "lab1: an operator started the server directly on the host", True)
    assert machine.driver.find(off).power_state == PowerState.RUNNING

    cloud.ask("stop", off, {"shutdown_timeout_s": 0})  # the controller decides again: the wish is over
    wait_until(lambda: cloud.row(off).vm_state == VmState.STOPPED)
    assert not machine.guests.info(off).by_person


def test_a_person_starts_nothing_that_the_controller_never_let_run_here(cloud):
    machine = cloud.machine("lab1")
    (compute,) = [agent for agent in machine.agents() if agent.topic == "compute"]
    uuid = cloud.boot()
    cloud.settled(uuid)
    compute.stop_here(uuid, 0)
    machine.records.get(uuid).leased = False
    with pytest.raises(StartRefused, match="never ran here"):
        compute.start_here(uuid)
    with pytest.raises(InstanceNotFound):
        compute.start_here("5a0f8c9e-0000-4000-8000-000000000000")


@pytest.mark.covers("S045")
def test_a_host_killed_and_started_again_agrees_with_the_store(cloud):
    machine = cloud.machine("lab1")
    kept, moved = cloud.boot(), cloud.boot()
    cloud.settled(kept), cloud.settled(moved)
    cloud.kill(machine)
    cloud.store.write(InstanceRow.update(host="lab2").where(InstanceRow.uuid == moved).execute)
    cloud.store.write(lambda: claims.free(moved, "lab1"))
    machine = cloud.machine("lab1")
    assert [found.uuid for found in machine.driver.found()] == [kept]
    assert cloud.row(kept).vm_state == VmState.ACTIVE
    assert machine.driver.find(kept).power_state == PowerState.RUNNING


@pytest.mark.covers("S273", "S276")
def test_a_server_its_host_cannot_start_ends_in_error_and_leaves_nothing(cloud):
    bad = cloud.machine("lab1")
    uuid = cloud.boot(metadata={"nova0:fail": "start"})
    row = cloud.settled(uuid)
    assert row.vm_state == VmState.ERROR
    wait_until(lambda: not any(bad.guests.inventory().values()))


@pytest.mark.covers("S272")
def test_an_image_comes_from_a_host_that_has_it_and_only_for_who_may_have_it(cloud, tmp_path, option):
    """The second host's bytes come from the first: the controller only says who, proves them, and hands out tickets."""
    option("fetch_images", True, group="fake")
    agent = ImagesAgent(cloud.controller)
    cloud.bus.serve(agent)
    body = os.urandom(3_000_000)
    (tmp_path / "body").write_bytes(body)
    image_id = register_file(cloud.store, tmp_path, name="tiny", path=tmp_path / "body", disk_format="raw")
    image = cloud.store.read(lambda: ref(image_id))
    machines = {name: cloud.machine(name) for name in ("lab1", "lab2")}
    for name in ("lab1", "lab2"):
        machines[name].bus.stub(ConductorAPI).report(machines[name].resources.state())
    first = cloud.settled(cloud.boot(image=image))
    assert first.vm_state == VmState.ACTIVE, first.fault
    other = machines["lab2" if first.host == "lab1" else "lab1"]
    with pytest.raises(NotAllowed):
        other.bus.stub(ImagesAPI).ticket(image_id, first.host)
    with pytest.raises(ImageUnusable, match="the caller itself"):  # it would keep the controller waiting for itself
        machines[first.host].bus.stub(ImagesAPI).ticket(image_id, first.host)

    given = []
    plain = machines[first.host].images.offer
    machines[first.host].images.offer = lambda *asked: given.append(asked) or plain(*asked)

    def away(*args, **more):
        raise Unreachable("ctl: its own copy is not to be had")

    agent.files.offer = away
    second = cloud.settled(cloud.boot(image=image), 30)
    assert (second.vm_state, second.host) == (VmState.ACTIVE, other.host), second.fault
    assert (other.images.directory / image_id).read_bytes() == body
    assert {(asked[0], asked[2]) for asked in given} == {(image_id, other.bus.node)}


def test_all_guests_run_again_after_a_reboot_though_the_minutes_comparison_comes_between(cloud, monkeypatch):
    machine = cloud.machine("lab1")
    uuids = [cloud.boot() for _ in range(2)]
    for uuid in uuids:
        cloud.settled(uuid)
    cloud.kill(machine)
    for uuid in uuids:
        machine.driver.cut_power(uuid)  # what the reboot did to it
    (machine.records.directory / "boot-id").write_text("another boot")

    def resumed(guests, uuid, generation):
        for agent in cloud.machines[-1].agents():
            getattr(agent, "sync_power_states", lambda: None)()
        return start(guests, uuid, generation)

    start = adopt.start
    monkeypatch.setattr(adopt, "start", resumed)
    machine = cloud.machine("lab1")
    assert [machine.driver.find(uuid).power_state for uuid in uuids] == [PowerState.RUNNING] * 2
    assert [cloud.row(uuid).vm_state for uuid in uuids] == [VmState.ACTIVE] * 2


def test_a_guest_runs_again_after_a_reboot_though_the_controller_was_not_ready_for_it(cloud, monkeypatch):
    machine = cloud.machine("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    cloud.kill(machine)
    machine.driver.cut_power(uuid)
    (machine.records.directory / "boot-id").write_text("another boot")
    asked = []

    def grant(*about):
        asked.append(about)
        if len(asked) == 1:
            raise ControllerUnavailable("the store is being opened")
        return granted(*about)

    granted = start_permission.grant
    monkeypatch.setattr(start_permission, "grant", grant)
    machine = cloud.machine("lab1")
    assert machine.driver.find(uuid).power_state == PowerState.RUNNING
    assert cloud.row(uuid).vm_state == VmState.ACTIVE
