"""Operations resume at every step from only those keys that commit 954b4249 stored."""

import msgspec
import pytest

from nova0.controller.conductor import signals
from nova0.controller.db.base_table import new_id
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.volume.orders import on_the_wire
from nova0.controller.volume.tables import VolumeRow
from nova0.host.volumes.volumes import COPIES
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS, ready_for
from tests.operations.world import CONTROLLER
from tests.upgrade.test_stored_operations import SAMPLES
from tests.waiting import wait_until


@pytest.mark.parametrize("name", ["live", "migrate", "rebuild", "snapshot"])
def test_an_operation_resumes_at_every_step(world, option, name):
    for setting in OPTIONS.items():
        option(*setting)
    case, resumed = CASES[name], set()
    keys = {key for sample in SAMPLES if sample["kind"] == case.kind for key in sample["data"]}
    server = ready_for(world, case)

    def downgrade(row):
        OperationRow.change({"uuid": row.uuid}, data={key: row.data[key] for key in row.data.keys() & keys})

    def restart(moment, *_):
        rows = world.store.read(lambda: OperationRow.where("finished_at IS NULL")) if moment == "commit" else []
        if rows and rows[0].step not in resumed:
            resumed.add(rows[0].step)
            world.store.write(lambda: downgrade(rows[0]))
            world.crash(CONTROLLER, True)

    world.on_point = restart
    request = case.ask(world, server)
    world.wait_idle()
    world.stop_watching()
    world.heal()
    assert world.outcome(request) == ("done", None)
    assert "finish" in resumed and world.show(server)["status"] == case.ends


def test_a_stored_drop_copy_operation_removes_the_copy_when_its_host_returns(world):
    volume_id, copy_id = world.new_volume(), new_id()
    volume = world.store.read(lambda: VolumeRow.known("id", volume_id))
    file = world.host_dirs[volume.host] / COPIES / f"{volume_id}.{copy_id}.whole"
    file.parent.mkdir(exist_ok=True)
    file.touch()
    world.cut.add(volume.host)

    def record():
        data = {"host": volume.host, "volume": msgspec.to_builtins(on_the_wire(volume))}
        OperationRow.create(kind="volume.drop_copy", subject=copy_id, subject_kind="volume", request_id="r", data=data)
        signals.work_recorded()

    world.store.write(record)
    world.wait_idle()
    world.conductor.close_volume_exports()
    wait_until(lambda: not world.machines[CONTROLLER].removals._hosts)
    assert file.exists() and world.sql("SELECT method FROM debt") == [("drop_copy",)]
    world.heal()
    checker.settle(world)
    assert not file.exists()
