"""Copies are restored from a backup beside their originals, and booted as tests. The disks here are simulated."""

import base64
import json
import shutil
from types import SimpleNamespace

import gevent
import pytest
from msgspec.structs import replace

from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.controller.data_files import staging
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.health import issues
from nova0.controller.network import server_firewall, server_ports
from nova0.controller.recovery import copies, copy_rows
from nova0.controller.recovery.operations import boot_test as workflow
from nova0.controller.recovery.operations import restore_copy
from nova0.host.virt.fake import FakeDriver
from nova0.host.volumes.volumes import Volumes
from nova0.objects import oci
from nova0.objects.backup_copy import TEST_PROJECT
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace, VolumeError
from nova0.processes.backups import copies as client_copies
from nova0.processes.backups import restoring, staging_area
from nova0.processes.backups.boot_test import Outcome, boot_test
from nova0.repository.repository import block_name
from nova0.system import free_space
from tests.operations import checker
from tests.operations.client import HOST
from tests.operations.recovery import accept, client, snapshot
from tests.operations.test_boot_from_volume import backed, volumes_of
from tests.operations.test_crash_matrix import VICTIMS
from tests.operations.test_disk_restore import back_up, repository  # noqa: F401 - a fixture
from tests.operations.test_encrypted_volumes import LUKS
from tests.operations.test_firmware import MODERN, tpm_of, write_state
from tests.operations.test_server_volumes import attach
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until

pytestmark = pytest.mark.skipif(
    not shutil.which("qemu-img"), reason="a restore converts volumes to qcow2 with qemu-img"
)


@pytest.fixture
def backups(repository, monkeypatch):  # noqa: F811
    for module in (client_copies, restore_copy, workflow):
        monkeypatch.setattr(module, "POLL_INTERVAL_S", 0.02)
    return repository


@pytest.fixture
def console(monkeypatch):
    """Have the test judge simulated guests, whose console shows `console.text`."""
    shown = SimpleNamespace(text=b"")
    monkeypatch.setattr(workflow, "SIMULATED_VIRT_TYPE", "")
    monkeypatch.setattr(FakeDriver, "console_log", lambda *_: shown.text)
    monkeypatch.setattr(FakeDriver, "counters", lambda _: {})
    return shown


def restored(world, backups, method, *arguments):
    run = restoring.DiskRestore(client(world), backups, world.controller_dir, Progress(quiet=True))
    getattr(run, method)(None, *arguments)
    [result] = run.results
    return result


def outcome_of(world, backups, server, **options):
    quiet, backup = Progress(quiet=True), backups.names()[0]
    return boot_test(client(world), backups, world.controller_dir, quiet, backup, server, **options)


def everything(world):
    tables = ("instance WHERE deleted_at IS NULL", "volume", "port", "volume_attachment", "volume_key")
    return [sorted(world.sql(f"SELECT id FROM {table}")) for table in tables]


def watched_copy(world):
    """Return the ID of the test copy once it is being watched."""
    wait_until(lambda: world.sql("SELECT 1 FROM operation WHERE step = 'watch' AND finished_at IS NULL"))
    [(id,)] = world.sql("SELECT uuid FROM instance WHERE project_id = ? AND deleted_at IS NULL", TEST_PROJECT)
    return id


@pytest.mark.postgresql
def test_a_copy_gets_the_data_and_takes_nothing_from_its_original(world, backups):
    properties = {"a": "b", "nova0:expires_at": "2099-01-01T00:00:00Z"}
    server = world.boot(imageRef=world.new_image(**MODERN), metadata=properties, tags=["nightly"], user_data="eHh4")
    attach(world, server, world.new_volume(name="data"))
    attach(world, server, world.new_volume(), delete_on_termination=True)
    world.attach_share(server, share := world.new_share(server))
    world.wait_idle()
    exposed = {"exposed_port": {"server_id": server, "port": 80, "host_port": 8080}}
    assert world.request("POST", "/nova0/v1/exposed-ports", exposed).ok
    world.store.write(lambda: server_firewall.attach(server_ports.rows_of(server)[0]))
    write_state(world, server, b"sealed key")
    back_up(world, backups)
    before = world.show(server)

    result = restored(world, backups, "copy", before["name"], "twin")
    assert (result["id"], result["error"]) == (server, None)
    assert {note.removeprefix("not copied: ") for note in result["notes"][:-1]} == {
        "the original's own firewall rules",
        f"share {share}",
        "property nova0:expires_at",
        "exposed port 80",
        "tag nightly",
        "the user data",
    }
    assert "nova0 start twin" in result["notes"][-1] and world.show(server) == before
    copy = world.show(twin := result["new_id"])
    assert (copy["name"], copy["status"], copy["tenant_id"]) == ("twin", "SHUTOFF", world.project)
    assert (copy["metadata"], copy["tags"], copy["security_groups"]) == ({"a": "b"}, [], [{"name": "default"}])
    [old], [new] = before["addresses"]["n"], copy["addresses"]["n"]
    assert all(old[key] != new[key] for key in ("addr", "OS-EXT-IPS-MAC:mac_addr"))
    assert world.disk(copy[HOST], twin).read_bytes().startswith(server.encode())
    assert tpm_of(world, twin) == b"sealed key"
    lasting, transient = sorted(volumes_of(world, twin), key=lambda id: world.volume(id)["name"])
    assert [world.volume(id)["name"] for id in (lasting, transient)] == ["twin-data", "twin-vdc"]
    assert world.do(twin, "os-start")["status"] == "ACTIVE" and twin in back_up(world, backups).servers
    assert "already has a server named twin" in restored(world, backups, "copy", server, "twin")["error"]
    world.do(twin, "forceDelete")
    world.wait_idle()
    assert world.sql("SELECT id FROM volume WHERE name LIKE 'twin-%'") == [(lasting,)]


def test_a_volume_backed_server_is_copied_with_an_encrypted_volume_after_its_deletion(world, backups):
    kind = world.request("POST", "/volume/v3/types", {"volume_type": {"name": "luks"}}).json()["volume_type"]["id"]
    assert world.request("POST", f"/volume/v3/types/{kind}/encryption", {"encryption": LUKS}).ok
    server = backed(world)
    attach(world, server, world.new_volume(volume_type=kind), delete_on_termination=True)
    key = world.sql("SELECT wrapped FROM volume_key")
    back_up(world, backups)
    world.do(server, "forceDelete")
    world.wait_idle()
    twin = restored(world, backups, "copy", server, "twin")["new_id"]
    assert world.do(twin, "os-start")["status"] == "ACTIVE"
    assert [(one.device, one.boot_index) for one in world.record(twin).volumes] == [("vda", 0), ("vdb", None)]
    assert world.sql("SELECT wrapped FROM volume_key") == key != []


def test_a_copy_that_fails_or_exceeds_the_quota_leaves_nothing(world, backups, monkeypatch, option):
    def refuse(*_):
        raise DriverError("the definition is invalid")

    server = world.boot()
    for _ in range(2):
        attach(world, server, world.new_volume())
    back_up(world, backups)
    before = everything(world)
    with monkeypatch.context() as patch:
        patch.setattr(FakeDriver, "define", refuse)
        result = restored(world, backups, "copy", server, "twin")
    assert "the definition is invalid" in result["error"] and result["new_id"] is None
    assert everything(world) == before
    quota = f"/volume/v3/os-quota-sets/{world.project}"
    assert world.request("PUT", quota, {"quota_set": {"volumes": 3}}).ok
    error = restored(world, backups, "copy", server, "twin")["error"]
    assert world.request("DELETE", quota).ok
    assert "nova0 quota" in error and everything(world) == before


def test_one_disk_becomes_a_new_volume(world, backups):
    server, data = world.boot(), world.new_volume(name="data", size=2)
    attach(world, server, data)
    manifest = back_up(world, backups)
    sources = {"root": ("server", server, "vda"), "second": ("server", server, "vdb"), "old": ("volume", "data", None)}
    for (name, source), size in zip(sources.items(), (1, 2, 2), strict=True):
        volume = world.volume(restored(world, backups, "disk_as_volume", *source, name)["new_id"])
        assert (volume["name"], volume["status"], volume["size"]) == (name, "available", size)
    assert "already has a volume" in restored(world, backups, "disk_as_volume", "volume", data, None, "old")["error"]
    with pytest.raises(Failure, match=r"no disk vdx .* it has vda, vdb"):
        restored(world, backups, "disk_as_volume", "server", server, "vdx", "x")
    with pytest.raises(Failure, match="printable"):
        restored(world, backups, "disk_as_volume", "server", server, "vda", "a\nb")
    with pytest.raises(Failure, match=r"is a container.*nova0 export SERVER --from"):
        client_copies.of_disk(manifest, replace(manifest.servers[server], disk_format="root-tar"), "vda", "x")


@pytest.mark.postgresql
def test_the_copy_of_a_boot_test_is_isolated_and_unnoticed(world, backups, console, monkeypatch):
    server = world.boot(metadata={"HA_Enabled": "true"}, tags=["nightly"])
    attach(world, server, volume := world.new_volume())
    world.attach_share(server, world.new_share(server))
    world.wait_idle()
    back_up(world, backups)
    before, limits = everything(world), world.request("GET", "/v2.1/limits").json()
    test = gevent.spawn(outcome_of, world, backups, server)
    guest = world.record(copy := watched_copy(world))
    assert (guest.ports, guest.shares, guest.metadata) == ((), (), {})
    assert [one.device for one in guest.volumes] == ["vdb"] and guest.volumes[0].volume_id != volume
    assert [one["id"] for one in world.request("GET", "/v2.1/servers").json()["servers"]] == [server]
    assert [one["id"] for one in world.request("GET", "/volume/v3/volumes").json()["volumes"]] == [volume]
    assert world.request("GET", "/v2.1/limits").json() == limits
    manifest = back_up(world, backups)
    assert ({one.id for one in manifest.items()}, manifest.failed) == ({server, volume}, {})
    with monkeypatch.context() as patch:
        patch.setattr(issues, "_run", lambda *_: [issues.Issue("lab1", "it is full", "", id) for id in (server, copy)])
        assert [one.server for one in issues.find(world.services)["disk_space"]] == [server]
    wait_until(lambda: not staging.directory(world.controller_dir).exists(), "other restores can run meanwhile")
    copies.sweep(world.store, world.controller_dir)
    console.text = b"secret\r\nweb login: "
    assert test.get() == Outcome("passed", "a login prompt appeared") and everything(world) == before
    console.text = b"Kernel panic - not syncing: secret"
    assert outcome_of(world, backups, server) == Outcome("failed", "the guest's kernel panicked")


def test_obstacles_are_not_tested_and_damage_fails(world, backups, monkeypatch):
    def refuse(*_):
        raise NoSpace("the guest exited at once: secret")

    def not_tested(words):
        outcome = outcome_of(world, backups, server)
        assert outcome.result == "not tested" and words in outcome.detail and "secret" not in outcome.detail
        assert everything(world) == before

    server = world.boot()
    attach(world, server, world.new_volume())
    manifest, before = back_up(world, backups), everything(world)
    not_tested("only simulates its guests")
    with staging_area.reserved(world.controller_dir):
        not_tested("another restore is running")
    with monkeypatch.context() as patch:
        patch.setattr(free_space, "reserve_of", lambda total: total)
        not_tested("iB are free")
    with monkeypatch.context() as patch:
        patch.setattr(FakeDriver, "start", refuse)
        not_tested("could not be restored and started")
    backups.storage.write(block_name(manifest.servers[server].disks["vda"].blocks[0]), b"flipped")
    assert outcome_of(world, backups, server).result == "failed" and everything(world) == before
    world.only()
    not_tested("no host has capacity")


@pytest.mark.parametrize(
    ("owner", "method", "error", "words"),
    [
        (FakeDriver, "start", DriverError, "the guest did not start"),
        (FakeDriver, "define", ImageUnusable, "could not restore the disks"),
        (Volumes, "restore", VolumeError, "could not restore the disks"),
    ],
)
def test_a_copy_that_a_host_cannot_restore_or_start_has_failed(
    world, backups, monkeypatch, owner, method, error, words
):
    def refuse(*_):
        raise error("it is broken: secret")

    attach(world, server := world.boot(), world.new_volume())
    back_up(world, backups)
    before = everything(world)
    monkeypatch.setattr(owner, method, refuse)
    outcome = outcome_of(world, backups, server)
    assert outcome.result == "failed" and words in outcome.detail and "secret" not in outcome.detail
    assert everything(world) == before


def test_a_copy_is_removed_without_its_caller_and_after_a_failed_removal(world, backups, console, monkeypatch):
    def refuse(*_):
        raise DriverError("the guest is busy")

    server = world.boot()
    attach(world, server, world.new_volume())
    back_up(world, backups)
    before = everything(world)
    monkeypatch.setattr(restore_copy, "REMOVAL_TIMEOUT_S", 0)
    with monkeypatch.context() as patch:
        patch.setattr(FakeDriver, "remove", refuse)
        test = gevent.spawn(outcome_of, world, backups, server)
        copy = watched_copy(world)
        test.kill()
        console.text = b"login: "
        world.wait_idle()
    assert world.show(copy)["status"] == "ERROR"
    staging.directory(world.controller_dir).mkdir()
    copies.sweep(world.store, world.controller_dir)
    world.wait_idle()
    assert everything(world) == before and not staging.directory(world.controller_dir).exists()


def test_a_copy_that_is_newer_than_the_database_is_adopted_and_removed(world, backups, console):
    server = world.boot()
    attach(world, server, world.new_volume())
    back_up(world, backups)
    before, restore = everything(world), snapshot(world)
    test = gevent.spawn(outcome_of, world, backups, server)
    copy = watched_copy(world)
    test.kill()
    world.kill(CONTROLLER)
    world.store.write(lambda: OperationRow.delete().execute())
    restore()
    world.heal()
    assert accept(world, adopt=True)[copy].applied
    for _ in ("server", "volume"):
        world.wait_idle()
        copies.sweep(world.store, world.controller_dir)
    world.wait_idle()
    assert everything(world) == before and not any(copy in world.guests(host) for host in HOSTS)


def test_a_lost_host_is_not_a_result(world, backups, console):
    server = world.boot(host=HOSTS[0])
    back_up(world, backups)
    world.only(HOSTS[1])
    test = gevent.spawn(outcome_of, world, backups, server)
    watched_copy(world)
    world.kill(HOSTS[1])
    assert test.get() == Outcome("not tested", f"{HOSTS[1]} did not report the state of the copy")


def test_an_application_keeps_its_settings_but_a_test_does_not_restart_it(world, backups):
    server = world.boot()
    saved = back_up(world, backups).servers[server].saved
    settings = base64.b64encode(b'{"env": {"A": "b"}, "restart": "always"}').decode()
    image = replace(saved.instance.image, properties={oci.CONFIG_PROPERTY: "{}"})
    saved = replace(saved, instance=replace(saved.instance, image=image, user_data=settings))
    assert copy_rows._user_data(saved, is_test=False) == settings
    assert json.loads(base64.b64decode(copy_rows._user_data(saved, is_test=True))) == {"env": {"A": "b"}}


@pytest.mark.once
@pytest.mark.parametrize("step", [11, pytest.param(1, marks=pytest.mark.full)])
def test_a_boot_test_leaves_nothing_after_a_crash_at_any_point(world, backups, console, step):
    def run(at=None, controller=True):
        def on_point(moment, what, host):
            points.append(moment)
            if len(points) - 1 == at:
                world.crash(CONTROLLER if controller else host, True)

        points, world.on_point = [], on_point
        outcome = outcome_of(world, backups, server)
        world.stop_watching()
        world.heal()
        checker.settle(world)
        assert outcome.result == "passed" or (outcome.result == "not tested" and not controller), (at, outcome)
        assert everything(world) == before, at
        return points

    server, console.text = world.boot(), b"login: "
    attach(world, server, world.new_volume())
    back_up(world, backups)
    before = everything(world)
    for at, moment in list(enumerate(run()))[::step]:
        for controller in {controller for controller, _ in VICTIMS[moment]}:
            run(at, controller)
