"""The drills of docs/how-to/backup.md and docs/how-to/postgresql.md, with the commands that those pages give."""

from __future__ import annotations

import hashlib
import io
import json
import re
import shutil
import stat
import tarfile
from pathlib import Path

import pytest

from nova0.controller.db.witness import StoreRefused
from nova0.controller.recovery import archive
from tests import stores
from tests.machine import drill_commands
from tests.upgrade.cloud import Cloud
from tests.waiting import wait_until


class Operator(Cloud):
    def keep_store_in(self, where):
        (self.home / "nova0.conf").write_text("" if isinstance(where, Path) else f"[DEFAULT]\nstore = {where}\n")

    def nova0(self, machine, *words, **options):
        return super().nova0(machine, "--config-file", str(self.home / "nova0.conf"), *words, **options)

    def drill(self, page, name, url=""):
        """Run the commands of a block of the manual, and return their output."""
        places = {"/srv": self.home, "/var/lib/nova0": self.home / "lab1", "postgresql://nova0@db/nova0": url}
        return "".join(self.nova0("lab1", *words) for words in drill_commands(page, name, places))

    def servers(self):
        return sorted(one["name"] for one in self.user("demo")("GET", "/v2.1/servers")["servers"])


@pytest.fixture
def cloud(tmp_path):
    made = Operator(tmp_path)
    made.keep_store_in(stores.location(tmp_path / "first", template="template0"))
    try:
        made.up()
        yield made
    finally:
        made.down()


def test_a_backup_is_put_back_while_the_cloud_runs_and_on_a_new_machine(cloud, tmp_path):
    assert (tmp_path / "lab1/store.sqlite").exists() == (stores.kind() == "sqlite")
    demo, admin = cloud.user("demo"), cloud.user("admin")
    kept = cloud.boot(demo, "kept")
    image = f"/image/v2/images/{demo('GET', '/image/v2/images?name=tiny')['images'][0]['id']}"
    content = demo("GET", f"{image}/file")
    luks = admin("POST", "/volume/v3/types", {"volume_type": {"name": "luks"}})["volume_type"]["id"]
    how = {"provider": "luks", "control_location": "front-end"}
    admin("POST", f"/volume/v3/types/{luks}/encryption", {"encryption": how})

    def make_encrypted_volume():
        """Which needs the secret that wrapped the keys of those that are there."""
        made = demo("POST", "/volume/v3/volumes", {"volume": {"size": 1, "volume_type": luks}})["volume"]["id"]
        wait_until(lambda: demo("GET", f"/volume/v3/volumes/{made}")["volume"]["status"] == "available", "it is made")

    make_encrypted_volume()
    cloud.drill("backup.md", "back up")
    assert stat.S_IMODE((tmp_path / "nova0.tar").stat().st_mode) == 0o600
    later = cloud.boot(demo, "later")
    (tmp_path / "lab1/images" / image.rpartition("/")[2]).unlink()
    with pytest.raises(AssertionError, match="no backup was written"):  # in place of the one that has it
        cloud.drill("backup.md", "back up")
    admin("DELETE", image)
    for words, complaint in ((("restore", "nova0.tar"), "Use --yes"), (("backup", "nova0.conf"), "not a nova0 backup")):
        with pytest.raises(AssertionError, match=complaint):
            cloud.nova0("lab1", words[0], str(tmp_path / words[1]))
    cloud.nova0("lab1", "restore", str(tmp_path / "nova0.tar"), "--keep-store")
    assert cloud.servers() == ["kept", "later"]

    aside = Path(re.search("the previous database was saved as (.*)", cloud.drill("restore.md", "restore"))[1])
    assert cloud.servers() == ["kept"] and len(stores.sql(aside, "SELECT 1 FROM instance")) == 2
    assert demo("GET", f"{image}/file") == content
    wait_until(lambda: "accepted database" in cloud.nova0("lab1", "store", "accept"), "the host is back")
    demo("DELETE", f"/v2.1/servers/{kept}")
    cloud.gone(demo, kept)
    assert later in (tmp_path / "lab1/fake-guests.json").read_text()

    cloud.down()
    shutil.rmtree(tmp_path / "lab1")
    [other] = set(stores.KINDS) - {stores.kind()}
    cloud.keep_store_in(stores.location(tmp_path / "second", other, "template0"))
    cloud.drill("restore.md", "new machine")
    cloud.boot(demo, "new")  # by the token of before
    assert cloud.servers() == ["kept", "new"]
    make_encrypted_volume()
    for name in ("mesh", "secrets", "token.key", "volume.kek"):
        assert not (tmp_path / "lab1" / name).stat().st_mode & 0o077


@pytest.mark.once
@pytest.mark.full
def test_a_cloud_moves_to_postgresql_and_its_hosts_doubt_nothing(cloud, tmp_path):
    demo, url = cloud.user("demo"), stores.location(tmp_path / "new", "postgresql", "template0")
    old = cloud.boot(demo, "old")
    assert "all verified" in cloud.drill("postgresql.md", "move", url)
    cloud.keep_store_in(url)
    cloud.up()
    cloud.boot(demo, "new")
    demo("DELETE", f"/v2.1/servers/{old}")
    cloud.gone(demo, old)
    purged = cloud.nova0("lab1", "manage", "db", "purge", "--days", "0", "--yes", "--json")
    assert json.loads(purged)["removed"]["servers"] == 1
    assert "in postgresql://" in cloud.nova0("lab1", "doctor", "--fake", "--json")
    cloud.drill("backup.md", "back up")
    restore = ("restore", str(tmp_path / "nova0.tar"), "--yes")
    with pytest.raises(
        AssertionError, match=r"another nova0 .* is using"
    ):  # a rehearsal with the living cloud's options
        cloud.nova0("rehearsal", *restore)
    cloud.down()
    cloud.keep_store_in(tmp_path)
    for words in (("up", "--daemon"), restore, ("backup", str(tmp_path / "stale.tar"))):
        with pytest.raises(AssertionError, match=r"the option `?store"):
            cloud.nova0("lab1", *words)
    (tmp_path / "lab1/store.sqlite").unlink()
    with pytest.raises(AssertionError, match=r"the option `?store"):  # it would count no server
        cloud.nova0("lab1", "destroy", "--purge", "--yes")
    cloud.keep_store_in(url)
    assert "kept: the PostgreSQL database" in cloud.nova0("lab1", "destroy", "--purge", "--yes")


@pytest.mark.once
@pytest.mark.parametrize(
    "name", ["../out", "mesh/../../out", "/out", "log/out", "mesh/link", "mesh/changed", "mesh/none"]
)
def test_a_backup_that_was_tampered_with_is_refused(tmp_path, name):
    files = dict.fromkeys((archive.STORE, name), hashlib.sha256(b"x").hexdigest())
    manifest = json.dumps({"made_at": 1, "rows": 1, "files": files}).encode()
    with tarfile.open(tmp_path / "backup", "w") as out:
        for member, body in (
            (archive.MANIFEST, manifest),
            (archive.STORE, b"x"),
            (name, b"y" if "changed" in name else b"x"),
        ):
            entry = tarfile.TarInfo(member.replace("none", "other"))
            entry.size = len(body)
            if "link" in member:
                entry.type, entry.linkname, entry.size = tarfile.SYMTYPE, f"../{archive.STORE}", 0
            out.addfile(entry, io.BytesIO(body))
    with pytest.raises(StoreRefused, match="not a complete nova0 backup"):
        archive.unpack(tmp_path / "backup", tmp_path / "into", tmp_path / "state", lambda *_: None)
    assert not list(tmp_path.rglob("out"))
