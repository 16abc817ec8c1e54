"""`nova0 import` from a second nova0 and from files: what arrives, resuming, and what an interruption leaves."""

import itertools
import json
import signal
from types import SimpleNamespace

import pytest

from nova0.cli.failure import Failure
from nova0.cli.imports import from_cloud, security_groups
from nova0.cli.imports.journal import Journal
from nova0.objects.server_properties import MOUNT_PATH
from tests.foreign_images import ova
from tests.two_clouds import add_source, added, at_stage, entry_of, inventory, session
from tests.unit.cli.test_up import Box

IMPORT = ("import", "--yes", "--from-cloud", "old")
LATEST = {"OpenStack-API-Version": "compute 2.90"}
VOLUMES = "block-storage"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    box = Box(tmp_path_factory.mktemp("old"), "old")
    box.up()
    box.api = session(box)
    yield box
    box.away()


@pytest.fixture(scope="module")
def new(tmp_path_factory, old):
    box = Box(tmp_path_factory.mktemp("new"), "new")
    box.up(NOVA0_FAKE__FAIL="start:bad*")
    box.api, box.environment["TMPDIR"] = session(box), str(box.folder)
    add_source(box, entry_of(old))
    yield box
    box.away()


def group(box, name, *rules):
    """Create a security group that has only these ingress rules."""
    made = box.api.post("network", "/security-groups", {"security_group": {"name": name}})["security_group"]
    for rule in made["security_group_rules"]:
        box.api.delete("network", f"/security-group-rules/{rule['id']}")
    for rule in rules:
        body = {"security_group_rule": rule | {"direction": "ingress", "security_group_id": made["id"]}}
        box.api.post("network", "/security-group-rules", body)
    return made["id"]


def show(box, id):
    return box.api.ask("GET", "compute", f"/servers/{id}", headers=LATEST).json()["server"]


def power(box, id, action, status):
    box.api.post("compute", f"/servers/{id}/action", {action: None})
    box.wait(lambda: show(box, id)["status"] == status)


def stopped(old, name, *, from_volume=False, **more):
    """Create a stopped server with a data volume, and with its own key pair and security group."""
    image = old.api.get("image", "/images", name="tiny")["images"][0]["id"]
    old.api.post("compute", "/os-keypairs", {"keypair": {"name": name}})
    disk = {"source_type": "blank", "destination_type": "volume", "volume_size": 2, "boot_index": -1, "tag": "data"}
    root = disk | {"source_type": "image", "uuid": image, "volume_size": 1, "boot_index": 0, "tag": "root"}
    body = {
        "name": name,
        "flavorRef": "1",
        "networks": "auto",
        "key_name": name,
        "imageRef": "" if from_volume else image,
    }
    body["block_device_mapping_v2"] = [disk, *[root | {"delete_on_termination": True}] * from_volume]
    body["security_groups"] = [{"name": more.pop("group_id", None) or group(old, name)}]
    id = old.api.ask("POST", "compute", "/servers", json={"server": body | more}, headers=LATEST).json()["server"]["id"]
    old.wait(lambda: show(old, id)["status"] == "ACTIVE")
    power(old, id, "os-stop", "SHUTOFF")
    return id


def killed(new, number, *words, code=-signal.SIGKILL):
    """Run a command that is killed when it has created this many resources, before it sees the last one's ID."""
    return new.run(*words, code=code, NOVA0_CRASH_AT=f"import.created:{number}")


def whole(name):
    return [*((kind, name) for kind in ("images", "keys", "security_groups", "servers")), ("volumes", f"{name}-2")]


@pytest.fixture(autouse=True)
def unlimited(old, new):
    for box in (old, new):
        admin, project = session(box, "nova0-admin"), box.api.project_id
        admin.ask("PUT", "network", f"/quotas/{project}", json={"quota": {"security_group": -1}})
        admin.ask("PUT", VOLUMES, f"/os-quota-sets/{project}", json={"quota_set": {"volumes": -1}})
        admin.ask("PUT", "compute", f"/os-quota-sets/{project}", json={"quota_set": {"instances": -1, "cores": -1}})


def test_a_server_arrives_with_its_size_key_and_rules_and_the_source_is_unchanged(old, new):
    body = {"address_group": {"addresses": ["192.0.2.0/24", "2001:db8::/32"]}}
    office = old.api.post("network", "/address-groups", body)["address_group"]["id"]
    proxy = group(old, "proxy", {"remote_address_group_id": office})
    web = group(old, "web", {"protocol": "tcp", "port_range_min": 80, "port_range_max": 81, "remote_group_id": proxy})
    size = {"vcpus": 3, "ram": 320, "disk": 3}
    session(old, "nova0-admin").post("compute", "/flavors", {"flavor": size | {"name": "odd", "id": "odd"}})
    kept = {"metadata": {"team": "a"}, "tags": ["prod"], "description": "shop"}
    stopped(old, "web", group_id=web, flavorRef="odd", **kept)
    group(new, "web")
    source, before = inventory(old), inventory(new)

    server = show(new, new.json(*IMPORT, "web")["id"])
    assert size.items() <= server["flavor"].items() and {name: server[name] for name in kept} == kept
    assert (server["key_name"], server["security_groups"]) == ("web", [{"name": "web-old"}])
    assert len({box.api.get("compute", "/os-keypairs/web")["keypair"]["fingerprint"] for box in (old, new)}) == 1
    groups = {one["name"]: one for one in new.api.get("network", "/security-groups")["security_groups"]}
    [rule], [remote], [] = (groups[name]["security_group_rules"] for name in ("web-old", "proxy", "web"))
    assert (rule["port_range_max"], rule["remote_group_id"]) == (81, groups["proxy"]["id"])
    assert remote["remote_ip_prefix"] == "192.0.2.0/24"
    assert [name for _, name in added(new, before)] == ["web", "web", "proxy", "web-old", "web", "web-2"]
    assert inventory(old) == source
    assert "already exists" in new.run(*IMPORT, "web", code=1).stderr

    new.api.delete("network", f"/security-group-rules/{rule['id']}")
    assert "earlier copy web-old has other rules" in new.run(*IMPORT, "web", "twin", code=1).stderr


def test_a_volume_keeps_its_mount_path_although_the_property_was_removed(old, new):
    id = stopped(old, "notes", metadata={"nova0:mount:data": "/srv/notes"})
    old.api.ask("PUT", "compute", f"/servers/{id}/metadata", json={"metadata": {}})
    path = f"/servers/{new.json(*IMPORT, id)['id']}/os-volume_attachments"
    [attachment] = new.api.ask("GET", "compute", path, headers=LATEST).json()["volumeAttachments"]
    assert attachment[MOUNT_PATH] == "/srv/notes"


@pytest.mark.long
def test_a_root_volume_arrives_and_what_snapshots_omit_is_named(old, new):
    flavor = {
        "name": "more",
        "id": "more",
        "vcpus": 1,
        "ram": 256,
        "disk": 1,
        "swap": 8,
        "OS-FLV-EXT-DATA:ephemeral": 1,
    }
    session(old, "nova0-admin").post("compute", "/flavors", {"flavor": flavor})
    id = stopped(old, "db", from_volume=True, flavorRef="more")
    old.api.post("compute", f"/servers/{id}/action", {"removeSecurityGroup": {"name": "db"}})
    new.api.post("compute", "/os-keypairs", {"keypair": {"name": "db"}})
    source = inventory(old)
    summary = json.loads(new.run(*IMPORT, id, "--json", code=1).stdout)
    assert [one.split()[1] for one in summary["not_copied"]] == ["ephemeral", "swap"]
    server = show(new, summary["id"])
    assert (server["image"], server["key_name"][:3], server["security_groups"]) == ("", "db-", [{"name": "no-traffic"}])
    answer = new.api.ask("GET", "compute", f"/servers/{server['id']}/os-volume_attachments", headers=LATEST)
    attached = {(one["device"], one["tag"], one["delete_on_termination"]) for one in answer.json()["volumeAttachments"]}
    assert {("/dev/vda", "root", True), ("/dev/vdb", "data", False)} == attached
    assert inventory(old) == source


@pytest.mark.long
def test_a_resumed_import_keeps_finished_disks_unless_the_server_has_run_since(old, new):
    def image_id():
        return new.api.get("image", "/images", name="wiki")["images"][0]["id"]

    id = stopped(old, "wiki")
    source, before = inventory(old), inventory(new)
    killed(new, 5, *IMPORT, "wiki")
    stale = image_id()
    assert [kind for kind, _ in added(old, source)] == ["snapshots"]
    power(old, id, "os-start", "ACTIVE")
    assert "must be stopped" in new.run(*IMPORT, "wiki", code=1).stderr
    power(old, id, "os-stop", "SHUTOFF")
    assert "the source has changed" in killed(new, 7, *IMPORT, "wiki").stderr
    assert stale != image_id() == new.json(*IMPORT, "wiki")["image_id"]
    assert (inventory(old), added(new, before)) == (source, whole("wiki"))


@pytest.mark.long
def test_an_import_can_be_aborted_and_resumed_after_a_kill_at_each_creation(old, new):
    for number in itertools.count(1):
        stopped(old, name := f"kill{number}")
        source, before = inventory(old), inventory(new)
        killed(new, number, *IMPORT, name)
        if not (is_last := ("servers", name) in added(new, before)):
            new.run("import", "--abort", name, "--yes")
            assert (inventory(old), inventory(new)) == (source, before)
            killed(new, number, *IMPORT, name)
        new.run(*IMPORT, name)
        assert (inventory(old), added(new, before)) == (source, whole(name))
        if is_last:
            break
    assert number == 10


@pytest.mark.parametrize("source", ["cloud", "file"])
def test_ctrl_c_leaves_nothing_in_either_cloud(old, new, tmp_path, source):
    if source == "cloud":
        stage, words = "taking a snapshot: volume-2", (*IMPORT, stopped(old, "mail"))
    else:
        (tmp_path / "mail.ova").write_bytes(ova("a.vmdk", "b.vmdk"))
        stage, words = "creating", ("import", tmp_path / "mail.ova", "--yes", "mail")
    before = inventory(old), inventory(new)
    with at_stage(new, stage, *words) as process:
        process.send_signal(signal.SIGSTOP)
        assert "another process is importing" in new.run("import", "--abort", "mail", code=1).stderr
        process.send_signal(signal.SIGINT)
        process.send_signal(signal.SIGCONT)
        assert "nothing was left behind" in process.stderr.read() and process.wait() == 130
    assert (inventory(old), inventory(new)) == before


def test_a_file_is_not_copied_again_after_a_failed_boot_unless_it_has_changed(new, tmp_path):
    (path := tmp_path / "bad.ova").write_bytes(ova("a.vmdk", "b.vmdk"))
    before, words = inventory(new), ("import", path, "bad", "--yes")
    assert "nova0 import --abort bad" in new.run(*words, code=1).stderr
    again = new.run(*words, code=1).stderr
    assert "simulated failure" in again and "uploading" not in again
    path.touch()
    assert "uploading" in new.run(*words, code=1).stderr
    new.run("import", "--abort", "bad", "--yes")
    assert inventory(new) == before


def test_a_server_that_has_started_survives_an_abort(new, tmp_path):
    (path := tmp_path / "disk.raw").write_bytes(bytes(4096))
    before = inventory(new)
    killed(new, 2, "import", path, "used", "--yes")
    new.wait(lambda: new.api.get("compute", "/servers", name="used", status="ACTIVE")["servers"])
    assert "so it was kept" in new.run("import", "--abort", "used", "--yes", code=1).stderr
    assert added(new, before) == [("images", "used"), ("servers", "used")]


def test_the_root_volume_is_found_although_nova_shows_an_image():
    def attached(device, bootable, image_id):
        return {"device": device}, {"bootable": bootable, "volume_image_metadata": {"image_id": image_id}}

    server, root = {"name": "web", "image": {"id": "a"}}, attached("/dev/vda", "true", "a")
    data, unclear = attached("/dev/sda", "false", None), attached("/dev/sda", "true", "b")
    assert from_cloud.root_volume(server, [data, root]) is root
    assert from_cloud.root_volume(server, [data, attached("/dev/vdb", "true", "a")]) is None
    assert from_cloud.root_volume(server | {"OS-EXT-SRV-ATTR:root_device_name": "/dev/vda"}, [unclear]) is None
    with pytest.raises(Failure, match="cannot determine the root disk"):
        from_cloud.root_volume(server, [unclear])


def test_rules_in_neutrons_other_spellings_are_copied_once_and_an_invalid_one_is_named(new, tmp_path):
    spellings = [
        {"protocol": "6", "remote_ip_prefix": "192.0.2.5/24"},
        {"protocol": "tcp", "remote_ip_prefix": "192.0.2.0/24"},
        {"protocol": "udp", "port_range_min": 1, "port_range_max": 65535},
        {"protocol": "udp", "remote_ip_prefix": "0.0.0.0/0"},
        {"protocol": "icmpv6", "ethertype": "IPv6"},
        {"protocol": "icmp", "ethertype": "IPv6", "port_range_min": 128},
        {"protocol": "vrrp", "remote_ip_prefix": "192.0.2.9"},
    ]

    def copy(run, name, rules):
        original = security_groups.Group(name, [{"direction": "ingress", "ethertype": "IPv4"} | one for one in rules])
        return security_groups.copy(new.api, Journal(tmp_path / run), {name: original}, "old")

    ids, omitted = copy("first", "spellings", spellings)
    assert not omitted and copy("second", "spellings", spellings) == (ids, [])
    assert "ingress IPv4 unknown" in copy("third", "invalid", [{"protocol": "unknown"}])[1][0]


def test_a_chain_of_too_many_groups_is_refused():
    def get(service, path):
        return {"security_group": {"name": "link", "security_group_rules": [{"remote_group_id": path}]}}

    with pytest.raises(Failure, match="more than 100 security groups"):
        security_groups.read(SimpleNamespace(get=get), ["first"], [])
