"""The controller's side of the Heat add-on. tests/contract/test_heat.py runs the real Heat."""

import shutil
from pathlib import Path
from unittest.mock import Mock

import gevent
import msgspec
import pytest
from cell_tree import ok, tree_of
from gevent.event import Event
from gevent.queue import Queue

from nova0.controller.api import orchestration
from nova0.controller.db.identity_tables import RoleRow
from nova0.controller.heat import accounts, checkpoints, installation, service
from nova0.controller.heat.checkpoints import Checkpoint, Report, Stopped
from nova0.controller.heat.runner.database import MAX_BLOCKS
from nova0.controller.heat.tables import BlockRow, HeatRow
from nova0.controller.identity import access
from nova0.processes.addons import Addons
from nova0.processes.controller_process import ControllerProcess

HEAT = "/nova0/v1/addons/heat"


@pytest.fixture(scope="module")
def top(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("addons")) as made:
        yield made.top


@pytest.fixture
def installed(top, monkeypatch):
    monkeypatch.setattr(installation, "obstacle", lambda _: "")
    yield
    ok(top.admin.delete(HEAT))


def enable(top):
    ok(top.admin.put(HEAT), 202)
    return top.services.store.read(HeatRow.get).id


def test_heat_is_disabled_until_an_administrator_installs_it(top):
    assert ok(top.admin.get("/nova0/v1/addons"))["addons"][0]["status"] == "disabled"
    assert "orchestration" not in str(ok(top.demo.get("/identity/v3/auth/catalog")))
    assert "addon enable heat" in str(ok(top.demo.get(f"/nova0/heat/v1/{top.demo.project_id}/stacks"), 404))
    assert "is not installed" in str(ok(top.admin.put(HEAT), 409))
    ok(top.demo.put(HEAT), 403)
    ok(top.demo.delete(HEAT), 403)


@pytest.mark.parametrize(("recorded", "shown"), [("running", "starting"), ("failed", "failed")])
def test_a_new_leader_does_not_report_the_previous_heat_as_running(top, installed, recorded, shown):
    id = enable(top)
    top.services.store.write(lambda: HeatRow.change({"id": id}, status=recorded))
    leader = Mock(_addons=Addons(top.services, lambda: None))
    with pytest.raises(InterruptedError):
        ControllerProcess.start(leader, before_listening=Mock(side_effect=InterruptedError))
    assert ok(top.admin.get("/nova0/v1/addons"))["addons"][0]["status"] == shown


@pytest.mark.parametrize(("kind", "body"), [("service", {"type": "orchestration"}), ("domain", {"name": "heat"})])
def test_the_entries_of_another_heat_are_neither_taken_over_nor_deleted(top, installed, kind, body):
    id = ok(top.admin.post(f"/identity/v3/{kind}s", {kind: body | {"enabled": False}}))[kind]["id"]
    assert kind in str(ok(top.admin.put(HEAT), 409))
    ok(top.admin.delete(HEAT))
    ok(top.admin.delete(f"/identity/v3/{kind}s/{id}"), 204)


@pytest.mark.parametrize(("limit", "other_status"), [("MAX_REQUESTS_PER_PROJECT", 503), ("MAX_REQUESTS", 429)])
def test_requests_past_a_limit_are_refused_until_others_end(top, installed, monkeypatch, limit, other_status):
    id, arrivals, released = enable(top), Queue(), Event()
    top.services.store.write(lambda: HeatRow.change({"id": id}, status="running"))

    def stall(request, *_):
        if request.project_id == top.demo.project_id:
            arrivals.put(request)
            released.wait(60)
        raise TimeoutError

    def stacks(user):
        return user.get(f"/nova0/heat/v1/{user.project_id}/stacks")

    monkeypatch.setattr(orchestration, "_exchange", stall)
    monkeypatch.setattr(orchestration, limit, 1)
    stalled = gevent.spawn(stacks, top.demo)
    arrivals.get(timeout=60)
    ok(stacks(top.demo), 429)
    ok(stacks(top.admin), other_status)
    released.set()
    for response in (stalled.get(), stacks(top.demo)):
        assert "did not answer" in str(ok(response, 503))


def test_managers_can_grant_the_stack_role_only_in_the_stack_domain(top, installed):
    enable(top)
    role, admin = top.services.store.read(lambda: (RoleRow.known("id", accounts.ROLE_ID), RoleRow.get(name="admin")))
    assert access.is_manager_grantable(role, access.STACK_DOMAIN_ID) and not access.is_manager_grantable(
        role, "default"
    )
    assert not access.is_manager_grantable(admin, access.STACK_DOMAIN_ID)


def test_checkpoints_are_encrypted_and_a_disabled_heat_cannot_write_one(top, installed):
    services, first = top.services, enable(top)
    checkpoints.save(services, first, Checkpoint(3, {0: "plain text", 1: "b", 2: "c"}, {}))
    checkpoints.save(services, enable(top), Checkpoint(2, {1: "new"}, {}))
    assert list(checkpoints.blocks(services)) == ["plain text", "new"]
    assert "plain text" not in services.store.read(lambda: BlockRow.known("number", 0)).data
    ok(top.admin.delete(HEAT))
    enable(top)
    with pytest.raises(Stopped):
        checkpoints.save(services, first, Checkpoint(1, {0: "late"}, {}))
    assert list(checkpoints.blocks(services)) == []


@pytest.mark.parametrize("wrong", [{"count": MAX_BLOCKS + 1}, {"blocks": {-1: ""}}, {"stacks": {"a" * 32: "%"}}])
def test_an_invalid_report_of_the_sandbox_is_refused(wrong):
    report, checkpoint = {"is_ready": True, "projects": []}, {"count": 0, "blocks": {}, "stacks": {}}
    assert msgspec.convert(report | {"checkpoint": checkpoint}, Report)
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert(report | {"checkpoint": checkpoint | wrong}, Report)


def test_a_failed_download_names_its_cause_and_leaves_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(installation, "_missing_sandbox", lambda: "")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    with pytest.raises(installation.InstallationFailed, match=r"No matching distribution.*package index"):
        installation.install(tmp_path)
    assert not installation.directory(tmp_path).exists()


def test_a_changed_pin_asks_for_a_new_installation_which_spares_the_running_one(top, tmp_path, monkeypatch):
    state, commands = top.services.state_dir, []
    monkeypatch.setattr(installation, "_missing_sandbox", lambda: "")
    monkeypatch.setattr(installation, "REQUIREMENTS", pins := tmp_path / "requirements.txt")

    def run(command, remedy):
        commands.extend(command)
        if "venv" in command:
            Path(command[-1]).mkdir(parents=True)
            shutil.copy(pins, command[-1])
        elif "broken" in pins.read_text():
            raise installation.InstallationFailed(remedy)

    def in_use():
        assert not installation.obstacle(state)
        return (installation.directory(state) / pins.name).read_text(), len(service.issues(top.services))

    monkeypatch.setattr(installation, "_run", run)
    pins.write_text("six==1")
    installation.install(state)
    enable(top)
    pins.write_text("# A comment changes nothing.\nsix==1")
    assert in_use() == ("six==1", 0) and "--require-hashes" in commands
    pins.write_text("broken==1")
    with pytest.raises(installation.InstallationFailed):
        installation.install(state)
    pins.write_text("six==2")
    installation.install(state)
    assert in_use() == ("six==1", 1)
    installation.activate_replacement(state)
    assert in_use() == ("six==2", 0)
    ok(top.admin.delete(HEAT))
    installation.remove(state)
