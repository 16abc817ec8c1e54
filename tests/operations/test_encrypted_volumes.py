"""Encrypted volumes by the API: which have a key, who gets it, and what a lost key-encryption key does."""

from __future__ import annotations

import itertools
import secrets
from functools import partial

import pytest

from nova0.controller.volume.encryption import wrapping
from nova0.controller.volume.tables import VolumeKeyRow
from nova0.host.volumes.connectors import Connectors
from nova0.host.volumes.volumes import Volumes
from nova0.objects.errors import InstanceNotFound
from nova0.rpcapi.conductor import ConductorAPI
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_server_volumes import apart, attach, cinder, detach
from tests.operations.world import CONTROLLER
from tests.unit.volumes.searching import places_of, spellings

LUKS = {"provider": "luks", "control_location": "front-end", "cipher": "aes-xts-plain64", "key_size": 256}


@pytest.fixture
def ask(world):
    def ask(method, path, body=None, status=200, **more):
        answer = cinder(world, method, path, body, **more)
        assert answer.status_code == status, answer.text
        world.wait_idle()
        return answer.json() if status == 200 or (status == 202 and answer.text) else answer.text

    return ask


def new_type(ask, **more):
    return ask("POST", "/types", {"volume_type": {"name": secrets.token_hex(4), **more}})["volume_type"]["id"]


@pytest.fixture
def luks(ask):
    made = new_type(ask)
    ask("POST", f"/types/{made}/encryption", {"encryption": LUKS})
    return made


@pytest.fixture
def given(monkeypatch):
    """(host, for what, key) of each that a host gets."""
    found = []

    def note(owner, name, seen):
        does = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *args: (found.append(seen(*args)), does(*args))[1])

    note(Connectors, "connect", lambda self, _, connection, shared: (self.machine.host, "connect", connection.key))
    note(Volumes, "create", lambda self, volume, source, image, key: (self.machine.host, "create", key))
    note(Volumes, "reimage", lambda self, volume, image, key: (self.machine.host, "reimage", key))
    return found


def key_of(world, volume):
    [(wrapped,)] = world.sql("SELECT wrapped FROM volume_key k, volume v WHERE k.id = v.key_id AND v.id = ?", volume)
    return wrapping.unwrap(world.controller_dir, wrapped)


def test_a_type_says_how_its_volumes_are_encrypted_and_stays_so_while_it_has_some(world, ask):
    path = f"/types/{(kind := new_type(ask))}/encryption"
    assert ask("GET", path) == {}
    ask("DELETE", f"{path}/provider", status=404)
    for name, value in (
        ("provider", "plain"),
        ("cipher", "aes-ecb"),
        ("key_size", 1024),
        ("control_location", "back-end"),
    ):
        assert "nova0 does not support" in ask("POST", path, {"encryption": LUKS | {name: value}}, 400)
    made = ask("POST", path, {"encryption": LUKS})["encryption"]
    assert LUKS.items() < made.items() < ask("GET", path).items()
    assert "already exists" in ask("POST", path, {"encryption": LUKS}, 400)
    assert ask("PUT", f"{path}/provider", {"encryption": {"key_size": 512}}) == {"encryption": {"key_size": 512}}
    assert ask("GET", f"{path}/key_size") == {"key_size": 512}
    shared = {"extra_specs": {"multiattach": "<is> True"}}
    assert "multiattach" in ask("POST", f"/types/{kind}/extra_specs", shared, 400)
    assert "multiattach" in ask("POST", f"/types/{new_type(ask, **shared)}/encryption", {"encryption": LUKS}, 400)

    volume, clear = world.new_volume(volume_type=kind), world.new_volume(volume_type=(plain := new_type(ask)))
    shown = ask("GET", f"/volumes/{volume}")["volume"]
    assert shown["encrypted"] and "encryption_key_id" not in ask("GET", f"/volumes/{volume}", version="3.63")["volume"]
    assert ask("GET", f"/volumes/{volume}/encryption")["encryption_key_id"] == shown["encryption_key_id"]
    assert ask("GET", f"/volumes/{clear}/encryption") == {"encryption_key_id": None}
    assert "because it is in use" in ask("DELETE", f"{path}/provider", status=400)
    assert "because it is in use" in ask("POST", f"/types/{plain}/encryption", {"encryption": LUKS}, 400)
    ask("DELETE", f"/volumes/{volume}", status=202)
    ask("DELETE", f"{path}/{made['encryption_id']}", status=202)
    assert not world.volume(world.new_volume(volume_type=kind))["encrypted"]


def test_copies_share_a_key_that_goes_with_the_last_and_none_is_made_in_clear(world, ask, luks, given):
    one, clear = world.new_volume(volume_type=luks), world.new_volume()
    snapshot = ask("POST", "/snapshots", {"snapshot": {"volume_id": one}}, 202)["snapshot"]["id"]
    key, copies = key_of(world, one), [world.new_volume(source_volid=one), world.new_volume(snapshot_id=snapshot)]
    assert [each[2] for each in given] == [key, None, None, None]
    foreign = world.store.write(lambda: VolumeKeyRow.create(id="0", wrapped="00" * 40))  # as of an imported backup
    assert key_of(world, world.new_volume(volume_type=luks)) != key
    world.store.write(foreign.delete_instance)
    for volume, kind in ((one, "__DEFAULT__"), (clear, luks)):
        assert "not convert" in ask("POST", "/volumes", {"volume": {"source_volid": volume, "volume_type": kind}}, 400)
        for policy in ("never", "on-demand"):
            retype = {"os-retype": {"new_type": kind, "migration_policy": policy}}
            assert "encrypted" in ask("POST", f"/volumes/{volume}/action", retype, 400)
    assert "expose its data unencrypted" in ask(
        "POST", f"/volumes/{one}/action", {"os-volume_upload_image": {"image_name": "x"}}, 400
    )
    ask("POST", f"/volumes/{one}/action", {"os-reimage": {"image_id": world.image}}, 202)
    assert given[-1][1:] == ("reimage", key)
    [(wrapped,)] = world.sql("SELECT wrapped FROM volume_key k, volume v WHERE k.id = v.key_id AND v.id = ?", one)
    ask("DELETE", f"/volumes/{one}?cascade=true", status=202)
    for copy in copies:
        assert key_of(world, copy) == key
        ask("DELETE", f"/volumes/{copy}", status=202)
    assert not world.sql("SELECT id FROM volume_key WHERE wrapped = ?", wrapped)


def test_only_who_may_run_its_server_gets_the_key_and_nobody_writes_it_down(world, ask, luks, given, caplog):
    caplog.set_level("DEBUG")
    volume, keeper, server, (first, second) = apart(world, volume_type=luks)
    key = key_of(world, volume)
    [seen] = world.volume(volume)["attachments"]
    with pytest.raises(InstanceNotFound):
        world.machines[second].bus.stub(ConductorAPI).volume_connection(server, seen["attachment_id"])
    assert world.do(server, "os-migrateLive", LIVE | {"host": second})[HOST] == second
    assert given == [(keeper, "create", key), (first, "connect", key), (second, "connect", key)]
    ask("POST", f"/volumes/{volume}/action", {"os-extend": {"new_size": 2}}, 202)
    assert given[3:] == [(second, "connect", key)]
    assert not places_of(key.secret, world.controller_dir)
    assert not any(one in caplog.text.encode() for one in spellings(key.secret))
    kek = world.controller_dir / wrapping.FILE
    assert (places_of(kek.read_bytes().strip(), world.controller_dir), kek.stat().st_mode & 0o777) == (
        [str(kek)],
        0o600,
    )


@pytest.mark.parametrize("fault", ["lost", "wrong", "false", "echo short", "/no/such/program"])
def test_without_its_key_encryption_key_nothing_is_opened_or_harmed(world, ask, luks, option, caplog, fault, tmp_path):
    volume, server, kek = world.new_volume(volume_type=luks), world.boot(), world.controller_dir / wrapping.FILE
    key, kept = key_of(world, volume), kek.rename(tmp_path / "kept")
    try:
        if fault == "wrong":
            kek.write_text(secrets.token_hex(32))
        elif fault != "lost":
            option("key_encryption_key_command", fault, "volume")
        asked = world.attach_volume(server, volume)
        new = ask("POST", "/volumes", {"volume": {"size": 1, "volume_type": luks}}, 202)["volume"]["id"]
        assert "key-encryption key is missing or wrong" in world.outcome(asked)[1]
        [message] = ask("GET", f"/messages?resource_uuid={new}")["messages"]
        assert "key-encryption key" in message["user_message"] and world.volume(new)["status"] == "error"
        assert (str(kek) if fault in ("lost", "wrong") else "key_encryption_key_command") in caplog.text
        assert kek.exists() == (fault == "wrong") and world.new_volume()
        option("key_encryption_key_command", f"cat {kept}", "volume")
        attach(world, server, volume)
        assert key_of(world, volume) == key and detach(world, server, volume) == ("done", None)
    finally:
        kept.replace(kek)


def test_a_volume_has_the_key_that_it_was_formatted_with_wherever_the_controller_dies(world, luks, given):
    def crash(turns, at, moment, what, host):
        if next(turns) == at:
            world.crash(CONTROLLER, returns=True)

    for at in itertools.count():
        given.clear()
        world.on_point = partial(crash, turns := itertools.count(), at)
        volume = world.new_volume(volume_type=luks)
        world.heal()
        assert {each[2] for each in given} == {key_of(world, volume)}
        if next(turns) <= at:
            break
        cinder(world, "DELETE", f"/volumes/{volume}")
        world.wait_idle()
    assert at > 3


def test_a_luks2_volume_and_its_copies_keep_their_format(world, ask, luks, given):
    luks2 = new_type(ask)
    ask("POST", f"/types/{luks2}/encryption", {"encryption": LUKS | {"provider": "luks2"}})
    volume = world.new_volume(volume_type=luks2)
    assert (given[0][2].luks_version, ask("GET", f"/volumes/{volume}/encryption")["provider"]) == (2, "luks2")
    assert key_of(world, world.new_volume(source_volid=volume)) == given[0][2]
    assert "LUKS2" in ask("POST", f"/volumes/{volume}/action", {"os-retype": {"new_type": luks}}, 400)
