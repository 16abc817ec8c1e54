"""Every declared host feature follows the controller in the same way, including the sample in tests/additions."""

import runpy
from fnmatch import fnmatch
from pathlib import Path

import pytest

from nova0 import host, rpcapi
from nova0.host.features import reconciler, specs
from nova0.mesh.errors import Busy
from nova0.objects import state_files
from nova0.system import tasks
from tests.contract.declared import ADDITIONS, HOST_SPECS
from tests.unit.host.lab import Lab
from tests.waiting import wait_until

pytestmark = pytest.mark.once
EXAMPLES = {file.stem: file for root in (Path(__file__).parent, ADDITIONS) for file in root.glob("host_examples/*.py")}


class Case:
    """A simulated host, on which one feature has applied the resource of its example."""

    def __init__(self, name, directory):
        self.name, self.lab, self.state_dir = name, Lab(directory), directory / "lab1"
        self.lab.net.kill(self.lab.controller)
        self.example = self.lab.conductor = runpy.run_path(str(EXAMPLES[name]))["Example"]()
        self.lab.controller_up()
        self.lab.host()
        self.change(is_wanted=True)
        self.wait(is_applied=True)

    @property
    def machine(self):
        return self.lab.machines["lab1"]

    @property
    def feature(self):
        return next(one for one in self.machine.features if one.spec.name == self.name)

    def change(self, *, is_wanted):
        self.example.is_wanted = is_wanted
        self.example.notify(self.lab.controller)

    def wait(self, *, is_applied):
        wait_until(lambda: self.example.is_applied(self.feature) == is_applied)

    def wait_for_calls(self, count):
        before = self.example.calls
        wait_until(lambda: self.example.calls >= before + count)

    def fail(self):
        def refuse():
            raise Busy("the example is busy")

        self.example.before_answer = refuse


@pytest.fixture(params=[spec.name for spec in HOST_SPECS])
def case(request, tmp_path, monkeypatch):
    for package, directory in ((host, "host"), (rpcapi, "rpcapi")):
        monkeypatch.setattr(package, "__path__", [*package.__path__, str(ADDITIONS / directory)])
    monkeypatch.setattr(specs, "specs", specs.specs.__wrapped__)
    monkeypatch.setattr(reconciler, "FIRST_RETRY_S", 0.01)
    yield (made := Case(request.param, tmp_path))
    made.lab.close()
    specs.remove_all(made.state_dir)


def test_an_unused_feature_keeps_no_greenlet_and_no_daemon(case):
    case.change(is_wanted=False)
    case.wait(is_applied=False)
    wait_until(lambda: not case.feature.reconciler.is_active)
    assert not case.example.pids(case.feature) and not case.feature.troubles()


def test_the_audit_finds_a_change_whose_notification_was_lost(case):
    wait_until(lambda: case.feature.poll_interval_s() or not case.feature.reconciler.is_active)
    case.example.is_wanted = False
    case.machine.bus.dispatcher.agents["network"].audit()
    case.wait(is_applied=False)


def test_a_change_during_an_outage_is_applied_when_the_controller_returns(case):
    case.lab.net.kill(case.lab.controller)
    case.example.is_wanted = False
    case.lab.controller_up()
    case.wait(is_applied=False)


def test_a_failed_call_is_repeated_and_is_a_health_issue_until_it_succeeds(case, monkeypatch):
    def issues():
        return [one.what for one in case.machine.resources.state().troubles if "the example is busy" in one.what]

    monkeypatch.setattr(tasks, "FAILING_AFTER_S", 0)
    case.fail()
    case.change(is_wanted=False)
    case.wait_for_calls(3)
    assert case.example.is_applied(case.feature) and any(case.feature.spec.noun in one for one in issues())
    case.example.before_answer = lambda: None
    case.wait(is_applied=False)
    wait_until(lambda: not issues())


def test_a_restored_database_removes_nothing_until_it_is_accepted(case, monkeypatch):
    with monkeypatch.context() as patch:
        case.lab.net.kill(case.lab.controller)
        patch.setattr(case.machine.bus, "store_mismatch", lambda: "the database is older than this host")
        case.example.is_wanted = False
        case.lab.controller_up()
        case.wait_for_calls(3)
        assert case.example.is_applied(case.feature)
    case.wait(is_applied=False)


def test_a_new_agent_adopts_the_resource_and_its_daemons(case):
    pids = case.example.pids(case.feature)
    case.lab.kill()
    if case.example.is_saved:
        case.lab.net.kill(case.lab.controller)
    case.lab.host()
    case.wait(is_applied=True)
    case.feature.reconciler.request().get()
    assert case.example.is_applied(case.feature) and case.example.pids(case.feature) == pids


def test_damaged_files_are_replaced_and_a_removal_knows_all_files_and_daemons(case):
    feature = case.feature
    case.lab.kill()
    for file in (one for glob in feature.spec.files for one in case.state_dir.glob(glob) if one.is_file()):
        file.write_text("damaged")
    case.lab.host()
    case.change(is_wanted=True)
    case.wait(is_applied=True)
    case.feature.reconciler.request().get()
    case.lab.kill()
    globs = (*state_files.ALL, *feature.spec.files)
    assert [path.name for path in case.state_dir.iterdir() if not any(fnmatch(path.name, one) for one in globs)] == []
    assert not any(path.read_bytes() == b"damaged" for path in case.state_dir.iterdir() if path.is_file())
    assert len(case.example.pids(feature)) == len(specs.remove_all(case.state_dir))
    assert not case.example.pids(feature)


def test_a_real_host_needs_the_declared_programs(case, monkeypatch, tmp_path):
    monkeypatch.setattr("nova0.host.features.feature.PATH", str(tmp_path / "empty"))
    assert case.feature.is_installed()
    monkeypatch.setattr(case.machine.networks.driver, "is_simulated", False)
    assert case.feature.is_installed() == (not case.feature.spec.programs)
