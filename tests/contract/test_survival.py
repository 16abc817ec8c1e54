"""Every declared resource survives the replacement of its controller or database, with its data."""

import json
import re
import shutil
import time

import pytest

from tests import stores
from tests.contract.declared import OWNED, SPECS, collected
from tests.contract.lab import running
from tests.faults.test_controllers import LEASE, leader_among
from tests.faults.test_standby import wait_for_loss
from tests.faults.writers import copied_until
from tests.waiting import wait_until


def verify(lab, tenant, contents, lost=()):
    """Verify that everything reads as before, has its files, and can still be created and purged."""
    lab.wait_for_host()
    assert tenant.contents() == contents
    files = json.loads(lab.controller.run("store", "files", "--json", code=None).stdout)
    assert {one["kind"] for one in files["missing_data"]} == set(lost)
    lab.tenant().populate()
    lab.finish(lab.begin("purge", tenant))
    assert lab.rows(tenant) == set()


def test_a_backup_is_restored_on_a_new_machine(tmp_path):
    with running(tmp_path) as lab:
        tenant, run = lab.tenant().populate(), lab.controller.run
        contents, omitted = tenant.contents(), [one for spec in SPECS for one in spec.omitted]
        small, full = run("backup", str(tmp_path / "b.tar")), run("backup", "--all", str(tmp_path / "all"))
        for one in omitted:
            assert re.search(rf"not in the backup: .*\d {one.noun}", small.stdout)
            assert one.in_full_backup or f"not in the backup: 1 {one.noun}" in full.stdout + full.stderr
        lab.controller.kill()
        shutil.rmtree(lab.controller.state)
        output = run("restore", str(tmp_path / "all"), "--yes").stdout
        lost = {one.noun for one in omitted if not one.in_full_backup} & {
            data.noun for spec in SPECS for data in spec.data
        }
        assert all(f"the data of {noun} " in output for noun in lost)
        run("node", "rekey")
        run("up", "--daemon")
        lab.host.run("down")
        lab.host.run("up", "--daemon", "--join", f"127.0.0.1:{lab.controller.environment['NOVA0_MESH__DOOR_PORT']}")
        lab.wait_for_host()
        run("store", "accept")
        verify(lab, tenant, contents, lost)


def test_a_standby_is_promoted(tmp_path):
    with running(tmp_path) as lab:
        lab.controller.run("standby", "add", "lab2")
        tenant = lab.tenant().populate()
        contents, moment = tenant.contents(), time.monotonic()
        wait_until(lambda: copied_until(lab.host) > moment)
        lab.controller.kill()
        wait_for_loss(lab.host)
        lab.host.run("standby", "promote", "--yes")
        lab.controller = lab.host
        verify(lab, tenant, contents)


def test_the_cloud_moves_to_postgresql(tmp_path):
    with running(tmp_path) as lab:
        tenant, url = lab.tenant().populate(), stores.location(tmp_path / "new", "postgresql", "template0")
        contents = tenant.contents()
        lab.controller.drill("postgresql.md", "move", {"postgresql://nova0@db/nova0": url})
        lab.controller.environment["NOVA0_STORE"] = url
        lab.controller.run("up", "--daemon")
        verify(lab, tenant, contents)


def test_another_controller_takes_over(tmp_path):
    with running(tmp_path, NOVA0_STORE=stores.location(tmp_path / "store", "postgresql"), **LEASE) as lab:
        others = [lab.machine("lab3"), lab.machine("lab4")]
        for one in others:
            one.join(lab.controller.run("token", "--role", "controller").stdout, "--port", one.port, "--no-host")
        lab.wait_for_host()
        tenant = lab.tenant().populate()  # The services are first used after the other controllers have their keys.
        contents = tenant.contents()
        lab.controller.kill()
        lab.controller = leader_among(others)
        lab.port = lab.controller.port
        verify(lab, tenant, contents)


def test_a_restore_names_every_newer_resource_and_keeps_a_share_withdrawn(tmp_path):
    with running(tmp_path) as lab:
        old = lab.tenant()
        server, shares = old.need("servers"), collected("SETTINGS")["share"](old)
        attached = f"/nova0/v1/servers/{server}/shares"

        def change(method, path, body=None):
            old.call(method, path, body)
            wait_until(lambda: not old.call("GET", f"/v2.1/servers/{server}")["server"]["OS-EXT-STS:task_state"])

        change("POST", attached, {"share": {"name": "media", "restart": True}})
        lab.controller.run("backup", str(tmp_path / "b.tar"))
        change("DELETE", f"{attached}/media?restart=true")
        lab.admin.call("DELETE", f"/nova0/v1/shares/{shares()['shares'][0]['id']}")
        new = lab.tenant().populate()

        restored = lab.controller.json("restore", str(tmp_path / "b.tar"), "--yes")
        named = {
            (one["kind"], one["id"].replace("-", "")) for one in restored["discarded"] if one["project"] == new.project
        }
        assert {(kind, new.ids[kind].replace("-", "")) for kind in OWNED} <= named
        assert not any(one["project"] == old.project for one in restored["discarded"])
        assert any("share media of lab2:/srv/media is revoked" in line for line in restored["revoked"])
        lab.wait_for_host()
        lab.controller.run("store", "accept", "--adopt", code=None)
        assert shares() == {"shares": []} and not lab.sql("SELECT 1 FROM instance WHERE spec LIKE '%/srv/media%'")


@pytest.mark.parametrize("way", ["leave", "evict"])
def test_nothing_of_a_departed_host_passes_to_the_next_machine_of_its_name(tmp_path, way):
    with running(tmp_path) as lab:
        tenant = lab.tenant().populate()
        if way == "evict":
            lab.controller.run("evict", "lab2", "--yes")
            wait_until(lambda: tenant.settings["share"]() == {"shares": []})
            return
        lab.host.run("leave", "--purge", "--delete-volumes", "--yes")
        allowed = {table for spec in SPECS for table in spec.outlive_hosts}
        columns = lab.sql(
            "SELECT t.name, c.name FROM sqlite_master AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table'"
        )
        queries = [f'SELECT 1 FROM "{table}" WHERE "{column}" = ?' for table, column in columns if table not in allowed]

        def remaining():
            return [query for query in queries if lab.sql(query, "lab2")]

        wait_until(lambda: not remaining(), remaining)
        assert [one["status"] for one in tenant.settings["server snapshot"]()["snapshots"]] == ["lost"]
