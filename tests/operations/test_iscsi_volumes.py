"""Simulated guests use a LUN of a real iSCSI target through real connectors."""

import logging
import shutil
import tempfile
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from nova0.controller.compute.operations import evacuate
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest
from nova0.controller.volume import purge
from nova0.drivers.findings import Look
from nova0.host.volumes import removal
from nova0.host.volumes.iscsi.driver import IscsiVolumeDriver
from nova0.objects.errors import VolumeError
from tests.iscsi import LUN, SECRET, TARGET, Nas
from tests.operations import world as worlds
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_server_volumes import attach, cinder, detach
from tests.operations.test_volume_takeover import keeper
from tests.unit.volumes.storage_lab import does
from tests.vm.hosts import run
from tests.waiting import wait_until

pytestmark = pytest.mark.root


@pytest.fixture(scope="module")
def _world():
    directory = Path(tempfile.mkdtemp(prefix="nova0-"))  # The connectors' sockets need a short path.
    with pytest.MonkeyPatch.context() as patch, closing(Nas(directory)) as nas:
        entries = ("auto", f"nas:iscsi:{nas.settings}")
        patch.setattr(worlds, "start_host", partial(worlds.start_host, volume_backends=entries))
        with closing(worlds.World(directory, patch)) as made:
            made.nas = nas
            patch.setattr(made, "exports", lambda: None)  # A pool's host does not know the exports of a LUN.
            yield made
        for state_dir in made.host_dirs.values():
            removal.stop_daemons(state_dir)
    shutil.rmtree(directory)


def manage(world, lun=LUN, host="nas", **more):
    answer = cinder(world, "POST", "/os-volume-manage", {"volume": {"host": host, "ref": {"source-name": lun}, **more}})
    world.wait_idle()
    return answer


def unmanage(world, volume):
    answer = cinder(world, "POST", f"/volumes/{volume}/action", {"os-unmanage": None})
    world.wait_idle()
    return answer


def socket_of(world, volume):
    [one] = world.volume(volume)["attachments"]
    return world.machines[one["host_name"]].connectors.socket(one["attachment_id"])


@pytest.fixture
def volume(world):
    id = manage(world).json()["volume"]["id"]
    yield id
    world.heal()
    for one in world.volume(id)["attachments"]:
        world.do(one["server_id"], "forceDelete")
    assert unmanage(world, id).status_code == 202
    wait_until(lambda: world.nas.sessions() == 0)
    with open(world.nas.disk, "rb") as disk:
        assert disk.read(512) == b"\x05" * 512


def test_a_lun_follows_its_server_and_its_secret_appears_nowhere(world, volume, caplog):
    caplog.set_level(logging.DEBUG)
    assert (world.volume(volume)["status"], world.volume(volume)["size"]) == ("available", 2)
    attach(world, server := world.boot(), volume)
    does(socket_of(world, volume), "read -P 5 0 512", "write -P 6 1M 1M")
    assert world.show(server)[HOST] != world.do(server, "os-migrateLive", LIVE)[HOST]
    does(socket_of(world, volume), "read -P 6 1M 1M")
    wait_until(lambda: world.nas.sessions() == 1)
    shown = [cinder(world, "GET", path).text for path in ("/volumes/detail", "/scheduler-stats/get_pools?detail=true")]
    connectors = run("ps", "-wwe", "e", "-o", "args").splitlines()
    assert SECRET not in "".join([*shown, caplog.text, *(line for line in connectors if "tgtadm" not in line)])
    assert run("grep", "-rlFD", "skip", "--exclude=lun", "-f-", str(world.nas.disk.parent), given=SECRET).split() == [
        str(world.nas.settings)
    ]


@pytest.mark.parametrize("end", ["fence", "return"])
def test_no_other_host_connects_while_an_unreachable_host_may_write(world, volume, end):
    old, new = (host for host in worlds.HOSTS if host != keeper(world, volume))
    first, second = world.boot(host=old), world.boot(host=new)
    attach(world, first, volume)
    world.crash(old, returns=False)
    detach(world, first, volume)
    asked = world.attach_volume(second, volume)
    world.wait_idle()
    state, error = world.outcome(asked)
    assert state == "failed" and "previous host may still write" in error and world.nas.sessions() == 1
    assert f"nova0 fence {old}" in unmanage(world, volume).text
    assert f"iSCSI volume {volume}" in world.request("GET", "/nova0/v1/troubles").text
    if end == "fence":
        removal.stop_daemons(world.host_dirs[old])
        world.fence(old)
    else:
        world.heal()
    attach(world, second, volume)
    wait_until(lambda: world.nas.sessions() == 1)
    world.fence(old, False)


def test_an_evacuation_needs_a_fenced_host_and_another_host_takes_over_the_pool(world, volume):
    attach(world, server := world.boot(host=(old := keeper(world, volume))), volume)
    world.crash(old, returns=False)
    assert world.act(server, "evacuate", {}).status == 400
    self_fenced = evacuate.EvacuateOptions(self_fenced=True)
    with pytest.raises(BadRequest, match="iSCSI volume"):
        world.conductor.store.read(
            lambda: evacuate.Evacuate.accept(InstanceRow.known("uuid", server), None, self_fenced)
        )
    removal.stop_daemons(world.host_dirs[old])
    world.fence(old)
    world.conductor.close_volume_exports()
    assert old not in (world.do(server, "evacuate", {})[HOST], keeper(world, volume))
    world.do(server, "os-start")
    does(socket_of(world, volume), "read -P 5 0 512")
    world.heal()
    world.fence(old, False)


def test_a_login_that_arrives_after_its_revocation_is_not_used(world, volume):
    attach(world, server := world.boot(), volume)
    machine, attachment_id = world.machines[world.show(server)[HOST]], socket_of(world, volume).name
    late = machine.guests.conductor().volume_connection(server, attachment_id)
    detach(world, server, volume)
    with pytest.raises(VolumeError, match="revoked"):
        machine.connectors.connect(attachment_id, late)


def test_everything_that_needs_the_data_is_refused_by_name(world, volume):
    actions = {
        "os-extend": {"new_size": 3},
        "os-reimage": {"image_id": world.image},
        "os-volume_upload_image": {"image_name": "copy"},
        "os-migrate_volume": {},
        "os-retype": {"new_type": "other"},
        "os-force_delete": {},
    }
    attachment = {"volumeAttachment": {"volumeId": volume, "delete_on_termination": True}}
    attachments = f"/v2.1/servers/{(server := world.boot())}/os-volume_attachments"
    answers = [
        *(cinder(world, "POST", f"/volumes/{volume}/action", {name: body}) for name, body in actions.items()),
        *(cinder(world, "POST", f"/{kind}s", {kind: {"volume_id": volume}}) for kind in ("snapshot", "backup")),
        cinder(world, "POST", "/volumes", {"volume": {"source_volid": volume}}),
        cinder(world, "DELETE", f"/volumes/{volume}"),
        world.request("POST", attachments, attachment),
    ]
    attach(world, server, volume)
    for body in (attachment, {"volumeAttachment": {"volumeId": world.new_volume()}}):
        answers.append(world.request("PUT", f"{attachments}/{volume}", body))
    assert [one.text for one in answers if one.status_code != 400 or "is an iSCSI LUN" not in one.text] == []
    assert "detach it first" in unmanage(world, volume).text
    project = world.volume(volume)["os-vol-tenant-attr:tenant_id"]
    assert "volume unmanage" in world.conductor.store.read(lambda: next(purge.obstacles([project], set())))


def test_a_bad_request_is_refused(world, volume):
    for status, words, wanted in [
        (409, "already managed", {"lun": LUN.lower()}),
        (400, "TARGET/NUMBER", {"lun": f"{TARGET}/01"}),
        (400, "no pool is named", {"host": "missing"}),
        (501, "only in iSCSI pools", {"host": "fake"}),
        (404, "Project", {"nova0:project_id": "missing"}),
        (400, "availability zone", {"lun": f"{TARGET}/2", "availability_zone": "other"}),
    ]:
        answer = manage(world, **wanted)
        assert answer.status_code == status and words in answer.text
    assert unmanage(world, world.new_volume()).status_code == 501
    assert cinder(world, "GET", "/manageable_volumes").status_code == 501


def test_a_lun_that_cannot_be_used_fails_with_the_reason(world):
    def reason(lun=LUN):
        id = manage(world, lun).json()["volume"]["id"]
        assert world.volume(id)["status"] == "error"
        return cinder(world, "GET", f"/messages?resource_uuid={id}").json()["messages"][0]["user_message"]

    assert "not a disk" in reason(f"{TARGET}/0") and "cannot be opened" in reason(f"{TARGET}/7")
    good = world.nas.settings.read_text()
    world.nas.settings.write_text(good.replace(SECRET, SECRET + "x"))
    refused = reason()
    world.nas.settings.write_text(good)
    assert "Authentication failure" in refused and SECRET not in refused
    [(project,)] = world.sql("SELECT DISTINCT project_id FROM volume")
    cinder(world, "PUT", f"/os-quota-sets/{project}", {"quota_set": {"gigabytes": 1}})
    assert "quota" in reason()
    cinder(world, "DELETE", f"/os-quota-sets/{project}")


def test_doctor_reports_an_unreachable_portal(world, tmp_path):
    findings = partial(IscsiVolumeDriver.findings, str(world.nas.settings), Look(tmp_path))
    world.nas.close()
    [finding] = findings()
    world.nas.start()
    assert "unreachable" in finding.found and not findings()
