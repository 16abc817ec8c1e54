"""Operations and deferred calls that commit 954b4249 stored are still read."""

import copy
import json
from contextlib import closing
from pathlib import Path

import pytest

from nova0.controller.conductor import kinds
from nova0.controller.db.backends.sqlite import SqliteStore
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.volume.servers import exports
from nova0.trace import propagation
from tests import stores
from tests.upgrade import fixture

SAMPLES = [json.loads(line) for line in Path(__file__).with_name("operations-954b4249.jsonl").read_text().splitlines()]
SHARED_KEYS = {"action_id", "task_state", "round", "signal", propagation.KEY, "source", "uploaded"}


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda sample: f"{sample['kind']}-{sample['step']}")
def test_stored_data_is_declared_and_written_back_unchanged(sample):
    operation = kinds.known()[sample["kind"]](OperationRow(**copy.deepcopy(sample)), None)
    assert callable(getattr(operation, sample["step"]))
    assert sample["data"].keys() - SHARED_KEYS <= set(operation.state.__struct_encode_fields__)
    assert json.loads(json.dumps(operation.data_to_store())) == sample["data"]


@pytest.mark.once
def test_both_former_queues_survive_the_migration(tmp_path):
    fixture.unpack(next(path for path in fixture.archives() if "954b4249" in path.name), tmp_path)
    path = tmp_path / "lab1/store.sqlite"
    [(volume_id,)] = stores.sql(path, "SELECT volume_id FROM volume_export_debt")
    with closing(SqliteStore(path)) as store:
        assert store.read(exports.pending) == [volume_id]
        store.write(lambda: deferred_calls.enqueue_exports(volume_id))
        assert store.read(exports.pending) == [volume_id]
        assert [call.method for call in store.read(lambda: deferred_calls.for_compute_agent("away"))] == ["delete"]
