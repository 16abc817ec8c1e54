"""Read the files of release 1954956 whose format has changed, and back up a store that has not been migrated."""

from __future__ import annotations

import hashlib
import json
import sqlite3
import time
import zlib
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from nova0.cli.output import Progress
from nova0.controller.db.backends import factory
from nova0.controller.recovery import archive
from nova0.mesh.calls.journal import Journal
from nova0.mesh.errors import JoinRefused
from nova0.mesh.trust.tokens import TokenStore
from nova0.repository import maintenance
from nova0.repository.repository import Repository
from tests.machine import Machine
from tests.unit.cli.test_backup_repository import KEY, add, block_of
from tests.upgrade import fixture
from tests.upgrade.releases import V0_4_0, Environment


def test_join_tokens_of_1954956_keep_their_uses_and_expiry(tmp_path: Path) -> None:
    grant = {"secret_sha256": hashlib.sha256(b"secret").hexdigest(), "uses_left": 1, "roles": ["host"], "host": None}
    grants = {
        name: {**grant, "token_id": name, "expires_at": time.time() + left_s, "minted_by": "lab1/controller"}
        for name, left_s in (("valid", 3600), ("expired", -3600))
    }
    (tmp_path / "tokens.json").write_text(json.dumps(grants))
    store = TokenStore(tmp_path)

    with pytest.raises(JoinRefused, match="expired"):
        store.redeem("expired", b"secret", "lab2", b"key 2", set())
    redeemed = store.redeem("valid", b"secret", "lab2", b"key 2", set())
    assert redeemed.roles == ("host",) and 0 < redeemed.left_s() <= 3600
    with pytest.raises(JoinRefused, match="used up"):
        store.redeem("valid", b"secret", "lab3", b"key 3", set())


def test_a_call_in_a_journal_of_1954956_is_not_run_again(tmp_path: Path) -> None:
    caller = "lab1/controller"
    entries = [
        [1, "answered", b"hash", "compute.stop", time.time(), caller],
        [2, "answered", True, b"result", caller],
        [1, "outdated", b"hash", "compute.stop", time.time() - 2 * 86400, caller],
    ]
    bodies = [msgspec.msgpack.encode(entry) for entry in entries]
    path = tmp_path / "journal.host"
    path.write_bytes(b"".join(len(body).to_bytes(4) + zlib.crc32(body).to_bytes(4) + body for body in bodies))

    for _ in range(2):  # The first start rewrites the file.
        with closing(Journal(path, "lab2/host")) as journal:
            record, is_new = journal.begin(caller, "answered", b"hash", "compute.stop")
            assert not is_new and record.done.get() == (True, b"result")
            assert (caller, "outdated") not in journal


@pytest.mark.once
def test_a_backup_of_a_store_before_its_migration_keeps_the_old_schema(tmp_path: Path) -> None:
    fixture.unpack(fixture.archives()[0], tmp_path)
    state, scratch, restored = tmp_path / "lab1", tmp_path / "scratch", tmp_path / "restored"
    scratch.mkdir()
    restored.mkdir()

    with closing(factory.connect(state / "store.sqlite")) as source:
        manifest, _ = archive.write(tmp_path / "b.tar", source, state, scratch, images=True, progress=lambda *_: None)
    archive.unpack(tmp_path / "b.tar", restored, restored, lambda *_: None)

    def contents(directory: Path) -> tuple[int, list[str]]:
        with closing(sqlite3.connect(directory / "store.sqlite")) as store:
            return store.execute("PRAGMA user_version").fetchone()[0], list(store.iterdump())

    assert contents(restored) == contents(state)
    assert manifest.images and manifest.rows


@pytest.mark.parametrize(
    ("number", "key"),
    [(1, ""), (2, "YSOR-6ZRO-VWQU-PDFP-S6PZ-MZY7-YXWN-ZNUJ-RHA7-EFB6-4FL2-RXDM-BTDD-XBWG")],
    ids=["plain", "encrypted"],
)
def test_a_backup_repository_of_each_format_is_read(number, key):
    repository = Repository(Path(__file__).with_name(f"backup-format-{number}"), key)
    manifest = repository.manifest(repository.names()[0])
    [(uuid, server)], [volume] = manifest.servers.items(), manifest.volumes.values()
    assert [extent.data for extent in repository.extents(server.disks["vda"])] == [f"{uuid} web".encode()]
    assert (server.firmware.tpm, server.saved.spec.devices.firmware) == (b"sealed key", "uefi")
    assert (volume.saved.label.name, volume.saved.label.id) == ("data", server.saved.instance.volumes[0].volume_id)


@pytest.mark.once
@pytest.mark.parametrize("key", ["", KEY], ids=["plain", "encrypted"])
def test_release_0_4_0_reads_a_repository_that_this_version_has_written_and_repaired(key, tmp_path):
    repository = Repository.create(tmp_path / "backups", "cluster", key)
    (repository.path / block_of(repository, add(repository, b"data"))).write_bytes(b"damaged")
    assert maintenance.verify(repository, Progress(quiet=True))
    add(repository, b"data")
    machine = Machine(tmp_path / "old")
    machine.python = str(Environment(tmp_path / "env", V0_4_0).python)
    machine.environment.pop("PYTHONPATH", None)
    done = machine.run("backup", "verify", str(repository.path), *(("--key-file", "-") if key else ()), stdin=key)
    assert "verified 2 backups: no damage" in done.stdout
