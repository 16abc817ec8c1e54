"""Every declared resource obeys projects, roles, quotas and purges."""

import re
import shlex
from fnmatch import fnmatch

import gevent
import pytest
import requests

from nova0.controller.identity.class_list import CLASS
from nova0.controller.specs.model import Cells, Expiry
from nova0.objects import state_files
from nova0.system.daemons import Daemon
from tests.contract.declared import ADDONS, HOST_FILES, OWNED, SPECS, example
from tests.contract.lab import IDENTITY, refusal, running
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("contract")
    (policy := folder / "policy.toml").write_text('[auditor]\ncalls = ["* GET*"]\n')
    with running(folder, NOVA0_POLICY_FILE=str(policy)) as made:
        yield made


@pytest.fixture(scope="module")
def owner(lab):
    return lab.tenant().populate()


@pytest.fixture(scope="module")
def stranger(lab):
    return lab.tenant()


@pytest.fixture(scope="module")
def readers(lab, owner):
    lab.admin.call("POST", f"{IDENTITY}/roles", {"role": {"name": "auditor"}})
    return [lab.tenant(role, of=owner) for role in ("reader", "auditor")]


def changes(one):
    return [one.update, one.delete] if one.change else [one.delete]


def test_the_catalog_has_every_declared_entry(lab, owner):
    urls = {one["type"]: one["endpoints"][0]["url"] for one in owner.call("GET", f"{IDENTITY}/auth/catalog")["catalog"]}
    assert urls == {entry.type: lab.url + (entry.path or "/") for spec in SPECS for entry in spec.catalog}


@pytest.mark.parametrize("kind", OWNED)
def test_another_project_can_neither_see_nor_change_it(lab, owner, stranger, kind):
    one, id, before = example(kind), owner.ids[kind], lab.rows(owner)
    assert id in one.list(owner) and id not in one.list(stranger)
    for attempt in (one.read, *changes(one)):
        assert refusal(attempt, stranger, id).status in (403, 404)
    assert lab.rows(owner) == before


@pytest.mark.parametrize("kind", OWNED)
def test_a_reader_a_reading_role_and_a_dry_run_change_nothing(lab, owner, readers, kind):
    one, id = example(kind), owner.ids[kind]
    prepared, before = one.prepare(owner), lab.rows(owner)
    for reader in readers:
        assert id in one.list(reader) and one.describe(reader, id) == one.describe(owner, id)
        if one.describe(owner, id) != one.read(owner, id):
            assert refusal(one.read, reader, id).status == 403
        assert refusal(one.create, reader, prepared).status == 403
        assert {refusal(attempt, reader, id).status for attempt in changes(one)} == {403}
    if one.dry_run:
        assert "DryRunOperation" in str(refusal(one.dry_run, owner.aws.ec2, id))
    assert lab.rows(owner) == before


@pytest.mark.parametrize("kind", [name for name, (_, kind) in OWNED.items() if kind.quota])
def test_its_quota_holds_under_concurrent_requests(lab, kind):
    (spec, owned), one, tenant = OWNED[kind], example(kind), lab.tenant()
    [quota] = (each for each in spec.quotas if each.name == owned.quota)
    tenant.create(kind)
    prepared = [one.prepare(tenant) for _ in range(6)]
    limit, resource = (
        lab.inventory(tenant)[kind] + 2,
        {"service_id": spec.catalog_ids[0], "resource_name": quota.unified_name or quota.name},
    )
    lab.admin.call(
        "POST", f"{IDENTITY}/registered_limits", {"registered_limits": [resource | {"default_limit": quota.default}]}
    )
    lab.admin.call(
        "POST",
        f"{IDENTITY}/limits",
        {"limits": [resource | {"project_id": tenant.project_id, "resource_limit": limit}]},
    )
    started = [gevent.spawn(refusal, one.create, tenant, each) for each in prepared]
    attempts = gevent.joinall(started, raise_error=True)
    errors = [str(each.value) for each in attempts if each.value]
    assert len(errors) == 4 and all(re.match("4.*(quota|limit)", text, re.IGNORECASE) for text in errors), errors
    assert lab.inventory(tenant)[kind] == limit

    [command] = {re.search("`nova0 (quota [^`]+)`", text)[1] for text in errors}
    shown = {each["name"]: each for each in lab.controller.json(*shlex.split(command))}[quota.name]
    assert shown["service"] == spec.name and limit == shown["used"] < shown["limit"]
    one.create(tenant, next(each for each, attempt in zip(prepared, started, strict=True) if attempt.value))


def test_every_declared_quota_can_be_set(lab):
    names = {one.name for spec in SPECS for one in spec.quotas}
    shown = lab.controller.json("quota", lab.tenant().project, *(f"{name}=7" for name in names))
    assert {one["name"] for one in shown if one["limit"] == 7} == names


def test_a_disabled_project_serves_nothing_and_loses_nothing(lab, owner):
    def anonymous_statuses():
        paths = [
            example(kind).public_path(id) for kind, id in owner.ids.items() if hasattr(example(kind), "public_path")
        ]
        return {requests.get(lab.url + path, timeout=60).status_code for path in paths}

    path, contents, before = f"{IDENTITY}/projects/{owner.project_id}", owner.contents(), lab.rows(owner)
    lab.admin.call("PATCH", path, {"project": {"enabled": False}})
    try:
        assert {refusal(example(kind).read, owner, id).status for kind, id in owner.ids.items()} <= {401, 403}
        assert anonymous_statuses() == {403} and lab.rows(owner) == before
    finally:
        lab.admin.call("PATCH", path, {"project": {"enabled": True}})
    assert anonymous_statuses() == {200} and owner.contents() == contents


def test_an_expired_project_stops_what_its_services_declare(lab):
    assert [spec.name for spec in SPECS + ADDONS if spec.owned and spec.without_login is None] == []
    declared = {kind: effect for spec in SPECS for kind, effect in (spec.without_login or {}).items()}
    tenant, stopping = lab.tenant(), [kind for kind, effect in declared.items() if effect is Expiry.STOPS]
    for kind in declared:
        tenant.need(kind)

    def serving():
        return [kind for kind in stopping if example(kind).is_serving(lab, tenant.ids[kind])]

    def expire(moment):
        lab.admin.call("PATCH", f"{IDENTITY}/projects/{tenant.project_id}", {"project": {"nova0:expires_at": moment}})

    wait_until(lambda: serving() == stopping, serving)
    inventory = lab.inventory(tenant)
    expire("2020-01-01T00:00:00Z")
    wait_until(lambda: not serving(), serving, timeout_s=90)
    assert lab.inventory(tenant) == inventory
    expire("")
    wait_until(lambda: set(serving()) == set(stopping) - {"servers"}, serving, timeout_s=90)


def test_a_purge_refuses_first_or_deletes_all_that_the_confirmations_list(lab, owner, stranger):
    tenant, others, run = lab.tenant().populate(), lab.rows(owner), lab.controller.run
    path, inventory = f"{IDENTITY}/projects/{tenant.project_id}", lab.inventory(tenant)
    assert inventory.keys() == OWNED.keys() and all(inventory.values())
    lab.admin.call("PATCH", path, {"project": {CLASS: "os101"}})
    question = run("class", "rm", "os101", code=None).stderr
    destruction, deletion = (
        run("destroy", "--purge", "--force", code=None).stderr,
        refusal(lab.admin.call, "DELETE", path),
    )
    for kind, number in inventory.items():
        assert f" {number} {kind}" in question and f" {kind}," in destruction
        assert (f" {kind}" in str(deletion)) == (OWNED[kind][1].blocks != "FALSE")

    port = example("ports").create(lab.admin, {"network_id": tenant.ids["networks"], "project_id": stranger.project_id})
    before = lab.rows(tenant)
    assert port in run("class", "rm", "os101", "--yes", code=1).stderr and port in str(
        refusal(lab.begin, "purge", tenant)
    )
    assert lab.rows(tenant) == before and tenant.contents()

    example("ports").delete(stranger, port)
    assert lab.controller.json("class", "rm", "os101", "--yes")["removed"] == {"users": 0, "projects": 1} | {
        kind.lower().replace(" ", "_"): number for kind, number in inventory.items()
    }
    assert lab.rows(tenant) == set() and lab.rows(owner) == others
    files = lab.controller.json("store", "files")
    assert files["unreferenced"] == files["missing_data"] == []


def test_a_reset_leaves_only_a_new_network(lab):
    lab.finish(lab.begin("reset", tenant := lab.tenant().populate()))
    assert [kind for kind, id in tenant.ids.items() if id in example(kind).list(tenant)] == []
    assert {kind for kind, number in lab.inventory(tenant).items() if number} == {
        "networks",
        "subnets",
        "security groups",
    }


def test_a_purge_includes_the_cells(lab):
    with lab.cell() as cell:
        tenant = lab.tenant()
        far = tenant.in_cell("east")
        kinds = [kind for kind, (spec, _) in OWNED.items() if spec.cells is Cells.PER_SITE and example(kind).in_cells]
        for kind in kinds:
            assert far.need(kind) not in example(kind).list(tenant)
            assert lab.inventory(tenant)[kind] > 0
        lab.finish(lab.begin("purge", tenant))
        assert not {row[0] for row in lab.rows(tenant, cell)} & {kind.table for _, kind in OWNED.values()}
        wait_until(lambda: not lab.rows(tenant, cell) | lab.rows(tenant), lambda: lab.rows(tenant, cell))


def test_every_table_is_declared_with_the_fate_of_its_project_columns(lab):
    known = {(kind.table, kind.owner) for spec in SPECS + ADDONS for kind in spec.owned}
    known |= {(one.table, one.column) for spec in SPECS for one in spec.dependents}
    # The hooks `release_project` and the identity service edit these, which tests/api/test_purge.py verifies.
    known |= {("flavor", "projects"), ("volume_type", "projects"), ("user", "default_project_id")}
    others = {table for spec in SPECS for table in (*spec.parts, *spec.history)}
    columns = set(
        lab.sql("SELECT t.name, c.name FROM sqlite_master AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table'")
    )
    joins = {f"{table}_{column}" for table, column in columns}  # The `owner` of a join table is a row.
    named = {
        one for one in columns if re.search("project|tenant|^owner(_id)?$", one[1]) and one[0] not in others | joins
    }
    assert named - known == set()
    assert known <= columns and others <= {table for table, _ in columns}


def test_every_table_is_declared_as_granting_access_or_not(lab):
    """tests/unit/store/test_carry_over.py verifies that a restore keeps the withdrawal of each kind of grant."""
    declared = [table for spec in SPECS + ADDONS for table in f"{spec.grants} {spec.plain}".split()]
    columns = lab.sql(
        "SELECT t.name, c.name FROM sqlite_master AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table'"
    )
    tables = {table for table, _ in columns if not table.startswith("sqlite_")}
    joins = {table for table, column in columns if column == "owner"} - set(declared)  # These are parts of other rows.
    assert sorted(declared) == sorted(tables - joins - {"schema_version"})


def test_the_sample_service_reaches_its_host_and_has_a_command(lab):
    def saved_ids():
        return file.read_text() if (file := lab.host.state / "notes.json").exists() else ""

    id = lab.admin.call("POST", "/notes/v1/notes", {"note": {"title": "shopping", "text": "milk"}})["note"]["id"]
    wait_until(lambda: id in saved_ids() and Daemon.with_argument(lab.host.state / "notes.json").pids())
    assert lab.controller.run("notes", OS_CLOUD="nova0-admin").stdout.split() == ["TITLE", "shopping"]
    lab.admin.call("DELETE", f"/notes/v1/notes/{id}")
    wait_until(lambda: id not in saved_ids())


def test_every_file_of_the_state_directories_is_declared(lab, owner):
    directories = {data.directory.path for spec in SPECS for data in spec.data}
    keys = {key for spec in SPECS for key in spec.keys}
    assert all(re.fullmatch(state_files.KEY_PATTERN, key) for key in keys)

    def is_declared(name):
        top = name.partition("/")[0]
        is_local = any(fnmatch(top, one) for one in (*state_files.LOCAL, *HOST_FILES, ".nova0", ".*.new"))
        return (
            is_local or top in ("mesh", "tls") or name in keys or any(name.startswith(f"{one}/") for one in directories)
        )

    names = [
        str(path.relative_to(one.state)) for one in lab.machines for path in one.state.rglob("*") if path.is_file()
    ]
    assert [name for name in names if not is_declared(name)] == []
    assert not any(map(is_declared, ("new.json", "secrets/new.key", "data/new/file")))
