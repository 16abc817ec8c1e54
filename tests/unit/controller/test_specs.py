"""The declarations of the services agree with the code that they name. tests/contract verifies their behaviour."""

import inspect
import re
import subprocess
import sys
import tomllib
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from gevent.event import Event

from nova0.controller.db import base_table
from nova0.controller.db.identity_tables import CatalogServiceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.health import data_files, issues, machines
from nova0.controller.identity import catalog
from nova0.controller.image import catalogue
from nova0.controller.specs import registry
from nova0.controller.upkeep import Upkeep
from nova0.objects.redundancy import DataFile, Shard
from tests import stores
from tests.contract import declared

REPO = Path(__file__).parents[3]


@pytest.fixture
def store(tmp_path):
    with closing(stores.open_store(tmp_path / "store.sqlite")) as opened:
        yield opened


def test_every_declared_function_exists_and_takes_its_arguments():
    for spec in registry.specs():
        functions = [(one.delete, 2) for one in spec.owned] + [(one.function, 2) for one in spec.periodic]
        for reference, count in functions + [(one.function, 1) for one in spec.checks]:
            assert inspect.signature(registry.resolve(reference)).bind(*range(count))
        others = [*spec.hooks.values(), *(one for kind in spec.drained for one in (kind.names, kind.move))]
        assert all(callable(registry.resolve(one)) for one in others)


def test_each_hook_is_defined_once_and_implemented():
    sources = "".join(path.read_text() for path in REPO.glob("nova0/controller/**/*.py"))
    defined = re.findall(r'= Hook\(\s*"(\w+)"', sources)
    assert sorted(defined) == sorted({name for spec in registry.specs() for name in spec.hooks})


def test_the_layers_are_those_of_the_import_contract():
    contracts = tomllib.loads((REPO / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    [layers] = (one["layers"] for one in contracts if one.get("containers") == ["nova0.controller"])
    names = [spec.name for spec in registry.specs()[1:]]
    assert [name for name in reversed(layers) if name in names] == names


def test_every_table_and_its_events_are_declared():
    tables, modules = (
        base_table.declared(),
        {f"nova0.controller.{one}" for spec in registry.specs() for one in spec.tables},
    )
    assert {table.__module__ for table in tables} == modules
    assert {one.kind for table in tables for one in table.publishes} <= {one.kind for one in registry.events()}


def test_the_contract_suite_has_an_example_of_each_resource_and_check():
    assert sorted(declared.collected("EXAMPLES")) == sorted(one.name for spec in declared.SPECS for one in spec.owned)
    assert sorted([*declared.collected("FAULTS"), *declared.CHECKED_ELSEWHERE]) == sorted(declared.CHECKS)


USE_A_CLOUD = """
from gevent import monkey; monkey.patch_all()
import pathlib, sys
sys.path.append("tests/api")
from cell_tree import ok, tree_of
import nova0.processes.controller_start
from nova0.controller.api import application
application.load()
with tree_of(pathlib.Path(sys.argv[1])) as tree:
    tree.add_host("top")
    tree.boot()
    tree.top.controller.upkeep.once()
    ok(tree.top.nobody.get("/favicon.ico"), 404)
    ok(tree.top.admin.get("/nova0/v1/health-issues"))
    ok(tree.top.admin.delete(f"/identity/v3/projects/{tree.top.stranger.project_id}"))
    print(*sys.modules)
"""


@pytest.mark.once
def test_an_unused_service_is_not_imported(tmp_path):
    script = "from tests import unpublished_writes; unpublished_writes.forbid = id"  # It would import all tables.
    script = USE_A_CLOUD.replace("import pathlib, sys", f"import pathlib, sys; {script}")
    done = subprocess.run([sys.executable, "-c", script, tmp_path], cwd=REPO, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    packages = tuple(f"nova0.controller.{spec.name}." for spec in registry.specs() if spec.loaded_for)
    agents = {f"nova0.controller.{spec.agent.partition(':')[0]}" for spec in registry.specs() if spec.agent}
    loaded = {name for name in done.stdout.split() if name.startswith(packages)}
    assert loaded - agents == {f"{one}spec" for one in packages}


START_A_CONTROLLER = """
import builtins, sys
def recording(name, importer=None, *rest, imports=builtins.__import__, **more):
    if (importer or {}).get("__name__", "").startswith("nova0."):
        print(name.partition(".")[0])
    return imports(name, importer, *rest, **more)
builtins.__import__ = recording
import nova0.processes.controller_start, nova0.controller.api.application
nova0.controller.api.application.load()
"""
# Each library costs time at every start, and memory in every controller. Import a new one where it is first needed.
LIBRARIES_AT_START = """argon2 bottle cryptography gevent greenlet ifaddr jsonschema msgpack msgspec nova0 oslo_config
oslo_utils peewee re2 zmq"""


@pytest.mark.once
def test_a_new_controller_imports_only_the_listed_libraries():
    imported = set(subprocess.check_output([sys.executable, "-c", START_A_CONTROLLER], text=True).split())
    assert sorted(imported - sys.stdlib_module_names) == LIBRARIES_AT_START.split()


def test_a_failed_periodic_task_does_not_skip_the_later_ones(store, tmp_path, monkeypatch, caplog):
    swept = []
    monkeypatch.setattr(data_files, "scan", lambda *_: 1 / 0)
    monkeypatch.setattr(catalogue, "sweep", lambda *_: swept.append(True))
    Upkeep(store, tmp_path).once()
    assert swept and "health.data_files:scan failed" in caplog.text


def test_a_missing_file_is_an_issue_until_its_resource_is_deleted(store, tmp_path):
    services, id = SimpleNamespace(store=store, state_dir=tmp_path), base_table.new_id()
    store.write(lambda: ImageRow.create(id=id, name="lost", status="active", owner="p"))
    Upkeep(store, tmp_path).once()
    assert [one.what for one in data_files.missing(services)] == [f"the data of image {id} (lost) is missing"]
    store.write(lambda: catalogue.delete(id))
    assert data_files.missing(services) == []


def test_a_failed_check_is_an_issue_and_hides_no_other(store, tmp_path, monkeypatch):
    monkeypatch.setattr(machines, "incompatible", lambda _: 1 / 0)
    hosts = SimpleNamespace(all=list)
    found = issues.find(SimpleNamespace(store=store, state_dir=tmp_path, mesh=None, usage=None, hosts=hosts))
    assert [one.what for each in found.values() for one in each] == ["the health check versions failed"]
    assert found["cells"] == []


def test_an_administrators_s3_service_is_not_shadowed(store):
    def names():
        return [one["name"] for one in store.read(catalog.services) if one["type"] == "object-store-s3"]

    assert names() == ["s3"]
    store.write(lambda: CatalogServiceRow.create(id="own", type="object-store-s3", name="radosgw"))
    assert names() == ["radosgw"]


@pytest.mark.parametrize("directory", ["data/..", "data/*", "data", "data/a/b", "/data/a", "secrets"])
def test_another_machine_cannot_name_a_path_outside_the_data_directories(directory):
    for value, kind in ((directory, Shard), (f"{directory}/{'0' * 32}", DataFile)):
        with pytest.raises(msgspec.ValidationError):
            msgspec.convert(value, kind)


def test_a_frozen_database_does_not_block_the_metrics(monkeypatch):
    monkeypatch.setattr(issues, "METRICS_TIMEOUT_S", 0.01)
    [family] = issues.families(SimpleNamespace(store=SimpleNamespace(read=lambda _: Event().wait())))
    assert family.samples == []
