"""`nova0 store copy`, with the store of an earlier commit: it has a row in every table."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import closing

import pytest

from nova0.controller.db import witness
from nova0.controller.db.backends import factory
from nova0.controller.db.operation_tables import OutboxRow
from nova0.controller.db.transfer import copying
from tests import stores
from tests.upgrade import fixture

pytestmark = pytest.mark.once


@pytest.fixture
def source(tmp_path):
    fixture.unpack(fixture.archives()[-1], tmp_path)
    with closing(factory.open_store(tmp_path / "lab1/store.sqlite")) as store:
        store.write(lambda: [OutboxRow.create(event_type="many", payload=number) for number in range(1200)])
    return tmp_path / "lab1/store.sqlite"


@pytest.fixture
def target(tmp_path):
    return stores.location(tmp_path, "postgresql", "template0")


def copy(source, target, **environment):
    """Its answer, or its complaint."""
    words = [sys.executable, "-m", "nova0.cli.main", "store", "copy", source, target, "--json"]
    done = subprocess.run(words, env=os.environ | environment, capture_output=True, text=True, timeout=120)
    assert "a bug in nova0" not in done.stderr
    return done.stderr if done.returncode else json.loads(done.stdout)


def everything(file):
    tables = stores.sql(file, "SELECT name FROM sqlite_master WHERE type = 'table'")
    return {name: set(stores.sql(file, f'SELECT * FROM "{name}"')) for (name,) in tables}


@pytest.mark.covers("S166")
def test_there_and_back_again_changes_no_row(source, target, tmp_path):
    assert copy(source, target) == copy(target, tmp_path / "back")
    assert everything(source) == everything(tmp_path / "back")
    [(last,)] = stores.sql(source, "SELECT MAX(id) FROM outbox")
    with closing(factory.open_store(target)) as store:
        assert store.write(lambda: OutboxRow.create(event_type="next", payload=1).id) == last + 1
        assert store.commit_mark() == witness.look(source).mark + 1


@pytest.mark.full
def test_a_copy_that_was_killed_serves_nobody_and_goes_on_though_its_source_changed(source, target, tmp_path):
    assert isinstance(copy(source, target, NOVA0_CRASH_AT="copy.outbox"), str)
    with pytest.raises(witness.StoreRefused, match="unfinished copy"):
        witness.check(tmp_path / "lab1", "", target)
    stores.sql(source, "UPDATE aggregate SET id = id + 7")  # another row with the same unique name
    stores.sql(source, "UPDATE instance SET tags = '[\"new\"]'")
    stores.sql(source, "DELETE FROM outbox WHERE id < 10")
    done = copy(source, target)
    assert 700 < done["written"] < done["rows"] - 490
    copy(target, tmp_path / "back")
    assert everything(source) == everything(tmp_path / "back")
    assert stores.sql(target, "SELECT DISTINCT key FROM instance_tags") == [("new",)]


def test_a_row_that_arrives_otherwise_is_named_and_a_nul_blocks_nothing(source, target):
    stores.sql(source, "UPDATE outbox SET event_type = ? WHERE id = 777", "a\0b")
    assert isinstance(copy(source, target, NOVA0_CRASH_AT="copy.outbox"), str)
    stores.sql(target, "ALTER TABLE outbox ALTER created_at TYPE real")  # which rounds
    [(first,)] = stores.sql(source, "SELECT MIN(id) FROM outbox WHERE created_at != 1.5")
    assert f"row {first} of table outbox" in copy(source, target)
    stores.sql(target, "ALTER TABLE outbox ALTER created_at TYPE double precision")
    assert copy(source, target)["rows"] > 1200


def test_nothing_is_copied_over_what_is_there(source, tmp_path):
    before = everything(source)
    (tmp_path / "letter").write_text("dear reader")
    assert "already contains a nova0 database" in copy(source, source)
    assert "choose a new file" in copy(source, tmp_path / "letter")
    assert "there is no file" in copy(tmp_path / "none", tmp_path / "new")
    assert (everything(source), (tmp_path / "letter").read_text()) == (before, "dear reader")
    assert not (tmp_path / "new").exists()


@pytest.mark.full
def test_a_store_that_is_replaced_halfway_stays_as_it_was(source, target, tmp_path):
    copy(source, target)
    before = everything(source)
    stores.sql(source, "DELETE FROM instance")

    def interrupt(stage, table):
        if table == "port":
            raise InterruptedError

    with (
        closing(factory.connect(source)) as backup,
        closing(factory.connect(target, write=True)) as database,
        pytest.raises(InterruptedError),
    ):
        copying.replace(backup, database, interrupt)
    copy(target, tmp_path / "back")
    assert everything(tmp_path / "back") == before
