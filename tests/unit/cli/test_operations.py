"""The commands that change a server, take one in, or plan its backups, on a cloud with the fake driver."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from nova0.cli.cloud.cloud import Cloud
from tests import stores
from tests.unit.cli.test_up import box as box  # a fixture
from tests.unit.cli.test_up import lab as lab  # a fixture

DOMAIN = """<domain type="test" xmlns:test="http://libvirt.org/schemas/domain/test/1.0"><name>{name}</name>
<memory unit="MiB">1024</memory><vcpu>2</vcpu><os><type>hvm</type></os><test:runstate>{state}</test:runstate><devices>
<disk type="file"><driver type="qcow2"/><source file="{disk}"/><target dev="vda"/></disk></devices></domain>"""


def test_a_server_is_changed_and_each_command_says_what_comes_next(lab):
    lab.run("launch", "tiny", "web")
    assert "`nova0 resize --confirm web`" in lab.run("resize", "web", "m1.small").stdout
    for verb in ("rescue", "stop"):
        assert "`nova0 resize --confirm web`" in lab.run(verb, "web", code=1).stderr
    assert lab.json("resize", "--revert", "web")["status"] == "ACTIVE"
    assert lab.json("resize", "web", "m1.small", "--confirm")["status"] == "ACTIVE"
    assert "can't shrink" in lab.run("resize", "web", "m1.tiny", code=1).stderr
    assert "nova0 launch good" in lab.run("snapshot", "web", "good").stdout
    assert "--yes" in lab.run("rebuild", "web", "good", code=2).stderr
    assert lab.run("rebuild", "web", "good", "--yes").stdout == "web is rebuilt\n"
    statuses = [lab.json(verb, "web")["status"] for verb in ("rescue", "unrescue", "shelve", "unshelve")]
    assert statuses == ["RESCUE", "ACTIVE", "SHELVED_OFFLOADED", "ACTIVE"]


def test_a_server_with_a_root_volume_is_rescued_and_rebuilt_from_its_own_image(lab):
    cloud = Cloud(yaml.safe_load(lab.clouds.read_text())["clouds"]["nova0-admin"])
    cloud.sign_in()
    flavor = {"id": "durable", "name": "durable", "vcpus": 1, "ram": 256, "disk": 1}
    cloud.post("compute", "/flavors", {"flavor": flavor})
    cloud.post("compute", "/flavors/durable/os-extra_specs", {"extra_specs": {"nova0:root_on_volume": "true"}})
    lab.run("launch", "tiny", "rooted", "--flavor", "durable")
    assert [lab.json(verb, "rooted")["status"] for verb in ("rescue", "unrescue")] == ["RESCUE", "ACTIVE"]
    assert lab.run("rebuild", "rooted", "--yes").stdout == "rooted is rebuilt\n"
    assert stores.sql(lab.state / "store.sqlite", "SELECT state FROM operation WHERE kind = 'volume.reimage'") == [
        ("done",)
    ]
    warning = lab.run("resize", "rooted", "m1.small", "--confirm").stderr
    assert "still has" in lab.run("resize", "rooted", "--disk", "30G", "--confirm").stderr
    root = lab.json("show", "rooted")["volumes"][0]
    assert f"still has 1 GiB: run `nova0 volume extend {root['id']} " in " ".join(warning.split())
    lab.run("rm", "rooted")


def test_a_volume_is_made_changed_and_deleted(lab):
    assert "created volume data (2 GiB)" in lab.run("volume", "create", "data", "2", "--image", "tiny").stdout
    assert lab.json("volume", "snapshot", "data", "good")["status"] == "available"
    assert lab.json("volume", "extend", "data", "3")["size"] == 3
    assert lab.run("volume", "revert", "data", "--yes").stdout == "data is reverted to good\n"
    assert re.search(r"good +available +2 GiB +data", lab.run("volume", "list", "--snapshots").stdout)
    assert "has 1 snapshots" in lab.run("volume", "rm", "data", "--yes", code=1).stderr
    assert lab.run("volume", "rm", "data", "--cascade", "--yes").stdout == "data is deleted\n"
    assert lab.json("volume", "list") == []


def test_a_step_is_shown_while_it_lasts_and_its_failure_with_the_hosts_words(box):
    one = box("lab8")
    one.up(NOVA0_FAKE__DELAYS="export_disk:5", NOVA0_FAKE__FAIL="export_disk:*")
    one.run("launch", "tiny", "web")
    *steps, last = one.run("shelve", "web", code=1).stderr.splitlines()
    assert steps[-1].endswith("export") and "web is ACTIVE: shelve failed at export: lab8:" in last


@pytest.mark.full
def test_destroy_takes_servers_that_a_delete_would_only_hide(box):
    one = box("lab9")
    one.up(NOVA0_RECLAIM_INSTANCE_INTERVAL="3600")
    for name in ("hidden", "shown"):
        one.run("launch", "tiny", name)
    assert "openstack --os-cloud nova0 server restore" in one.run("rm", "hidden").stdout
    assert "deleted: 2 of 2 servers" in one.run("destroy", "--yes").stdout


def test_plans_and_tasks_are_listed(lab):
    plan = lab.json("backup-plan", "add", "--tag", "prod", "--weekly")["id"][:8]
    assert re.search(f"{plan} +tag prod +weekly +7", lab.run("backup-plan").stdout)
    lab.run("backup-plan", "rm", plan)
    assert lab.json("backup-plan") == []
    spacings = {task["name"]: task["every_s"] for task in lab.json("agents", "tasks")}
    table = re.findall(
        r"^\| (`.*`) \| ([0-9]+) s ", (Path(__file__).parents[3] / "docs/reference/operations.md").read_text(), re.M
    )
    documented = {name.strip("`"): int(every_s) for names, every_s in table for name in names.split(", ")}
    assert len(documented) > 10 and documented.items() <= spacings.items()
    lab.wait(lambda: re.search(r"s ago +[0-9.]+ ms +(ok|off)", lab.run("agents", "tasks").stdout))


@pytest.mark.skipif(not shutil.which("qemu-img"), reason="needs qemu-img")
def test_a_domain_is_imported_as_a_copy_after_a_question(lab, tmp_path):
    pytest.importorskip("libvirt")
    base, disk, node = tmp_path / "base.raw", tmp_path / "disk.qcow2", tmp_path / "node.xml"
    base.write_bytes(b"x" * 4096)
    subprocess.run(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", base, disk], check=True)
    domains = "".join(DOMAIN.format(name=name, state=state, disk=disk) for name, state in (("off", 5), ("on", 1)))
    node.write_text(f"<node>{domains}</node>")
    before, words = disk.read_bytes(), ("import", "--connect", f"test://{node}")
    assert "virsh shutdown on" in lab.run(*words, "on", "wiki", "--yes", code=1).stderr
    assert "no such domain" in lab.run(*words, "none", "wiki", "--yes", code=1).stderr
    question = lab.run(*words, "off", "wiki", code=2).stderr
    assert str(base) in question and "m1.medium" in question
    assert lab.run(*words, "off", "wiki", "--yes").stdout.startswith("wiki is running at ")
    assert disk.read_bytes() == before
    assert lab.run("import", str(base), "plain", "--yes").stdout.startswith("plain is running at ")


@pytest.mark.skipif(not shutil.which("qemu-img"), reason="needs qemu-img")
def test_further_disks_become_volumes_which_are_backed_up_and_counted(lab, tmp_path):
    pytest.importorskip("libvirt")
    root, data, node = tmp_path / "root.qcow2", tmp_path / "data.raw", tmp_path / "node.xml"
    subprocess.run(["qemu-img", "create", "-f", "qcow2", root, "1M"], check=True)
    subprocess.run(["qemu-img", "create", "-f", "raw", data, "1025M"], check=True)
    first = f'<devices><disk type="file"><source file="{data}"/><target dev="hda"/></disk>'
    domain = DOMAIN.format(name="two", state=5, disk=root).replace('"vda"/>', '"vda"/><boot order="1"/>')
    node.write_text(f"<node>{domain.replace('<devices>', first)}</node>")
    server = lab.json("import", "--connect", f"test://{node}", "two", "shop", "--yes")["id"]
    [volume] = lab.json("volume", "list")
    assert (volume["name"], volume["size"], volume["attachments"][0]["server_id"]) == ("shop-2", 2, server)
    assert "imported volume loose (1 GiB)" in lab.run("import", "--volume", str(root), "loose", "--yes").stdout
    assert "import-" not in lab.run("image", "list").stdout
    lab.run("volume", "backup", "shop-2", "monday")
    assert re.search("monday +available +2 GiB +full +shop-2", lab.run("volume", "backups").stdout)
    assert lab.json("volume", "restore", "monday", "again")["status"] == "available"
    assert (
        "restored backup monday to again" in lab.run("volume", "restore", "monday", "--over", "again", "--yes").stdout
    )
    lab.run("volume", "backups", "--rm", "monday", "--yes")
    plan = lab.json("backup-plan", "add", "--volume", "loose", "--backups")["id"][:8]
    assert "volume loose" in lab.run("backup-plan").stdout
    lab.run("backup-plan", "rm", plan)
    [used] = lab.json("usage")
    assert used["backup_gib_hours"] > 0 and used["server_hours"] > 0
    assert re.search("^demo +[0-9]", lab.run("usage", "--all").stdout, re.M)
