"""The controller's store is lost: `nova0 up` says so and makes no new cloud until it is told to."""

from __future__ import annotations

import json
from functools import partial

import pytest

from tests.machine import Machine
from tests.ports import free_port

pytestmark = pytest.mark.once


@pytest.fixture
def nova0(tmp_path):
    machine = Machine(tmp_path)
    yield partial(machine.run, code=None)
    machine.run("down", code=None)


def test_up_refuses_a_lost_store_until_it_is_told_to_start_over(nova0, tmp_path):
    """threat: an emptied store becomes a new cloud."""
    up = ("up", "--fake", "--daemon", "--no-seed", "--port", str(free_port()))
    assert nova0(*up).returncode == 0
    nova0("down")
    store = tmp_path / "state/store.sqlite"
    old = store.read_bytes()
    store.write_bytes(b"")
    refused = nova0(*up)
    assert refused.returncode == 1 and "Traceback" not in refused.stderr
    for word in (str(store), "docs/how-to/restore.md", "nova0 up --new-store"):
        assert word in refused.stderr
    looked = {row["subject"]: row for row in json.loads(nova0("doctor", "--fake", "--json").stdout)}
    assert looked["store"]["level"] == "blocks" and "is empty" in looked["store"]["found"]
    store.write_bytes(old[: len(old) // 2])
    assert "is damaged" in nova0(*up).stderr
    assert "--yes" in nova0(*up, "--new-store").stderr, "asked, without a terminal"
    again = nova0(*up, "--new-store", "--yes")
    assert again.returncode == 0 and "the old database was moved to" in again.stdout
    assert "nova0 store accept" in nova0("agents").stdout, "the host has worked for another store"
    nova0("down")
    assert nova0(*up).returncode == 0, "the word counts once, and is not needed again"
    looked = {row["subject"]: row for row in json.loads(nova0("doctor", "--fake", "--json").stdout)}
    assert looked["store"]["level"] == looked["clock and store"]["level"] == looked["records"]["level"] == "ok"
