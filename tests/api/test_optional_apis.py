"""The APIs that are loaded on demand can be disabled, replaced, missing in a cell, or used through a parent."""

import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from cell_tree import ok, tree_of
from secret_requests import V1, container, store

from nova0.config import CONF
from nova0.controller.api.application import make_app
from nova0.controller.cells import topology
from nova0.controller.identity import catalog
from nova0.controller.specs import registry
from nova0.controller.specs.model import Cells
from nova0.objects.cell import Site
from tests.waiting import wait_until

OPTIONAL = {api.name for spec in registry.specs() if spec.loaded_for and not spec.supervisor for api in spec.apis}
PER_SITE = OPTIONAL & {api.name for spec in registry.specs() if spec.cells is Cells.PER_SITE for api in spec.apis}


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top") as made:
        yield made


def urls(services, region="nova0"):
    entries = services.store.read(lambda: catalog.catalog(services, "user", "project"))
    found = {entry["type"]: {one["url"] for one in entry["endpoints"] if one["region"] == region} for entry in entries}
    assert len(found) == len(entries)
    return {type: addresses for type, addresses in found.items() if addresses}


def test_a_disabled_api_has_no_endpoints(tree):
    CONF.set_override("enabled_apis", ["identity"], "api")
    try:
        make_app(services := replace(tree.top.services))
    finally:
        CONF.clear_override("enabled_apis", "api")
    assert urls(tree.top.services).keys() - urls(services).keys() == OPTIONAL


@pytest.mark.parametrize("api", sorted(OPTIONAL))
def test_the_service_of_an_administrator_replaces_the_built_in_one(tree, api):
    top = tree.top
    id = ok(top.admin.post("/identity/v3/services", {"service": {"type": api}}))["service"]["id"]
    endpoint = {"service_id": id, "interface": "public", "region_id": "nova0", "url": "https://own.example"}
    ok(top.admin.post("/identity/v3/endpoints", {"endpoint": endpoint}))
    assert urls(top.services)[api] == {"https://own.example"}
    ok(top.admin.delete(f"/identity/v3/services/{id}"))
    assert urls(top.services)[api] == {f"{top.url}/{api}"}


def test_the_secrets_of_a_cell_are_used_through_its_parent(tree):
    demo, stranger, root, data = tree.top.demo, tree.top.stranger, f"/cells/east{V1}", bytes(range(256))
    assert ok(tree.top.nobody.get(root))["version"]["links"][0]["href"] == f"{demo.url}{root}/"
    path = store(demo, None, root)
    ok(demo.put(path, data=data, headers={"Content-Type": "application/octet-stream"}), 204)
    ok(stranger.get(f"{path}/payload"), 403)
    ok(tree.top.reader.get(f"{path}/payload"), 403)
    assert ok(demo.patch(f"{path}/acl", {"read": {"users": [stranger.user_id]}})) == {
        "acl_ref": f"{demo.url}{path}/acl"
    }
    assert stranger.get(f"{path}/payload").content == data
    ok(demo.put(f"{path}/metadata", metadata := {"metadata": {"secret_ref": "text"}}))
    assert ok(demo.get(f"{path}/metadata")) == metadata
    box, entry = container(demo, root=root, a=path), {"name": "a", "secret_ref": demo.url + path}
    assert ok(demo.get(box))["secret_refs"] == [entry]
    ok(demo.delete(f"{box}/secrets", json=entry), 204)
    ok(demo.get(path.removeprefix("/cells/east")), 404)


def test_a_cell_of_an_older_release_has_no_endpoints_for_newer_apis(tree, monkeypatch):
    current = urls(tree.top.services, "east").keys()
    with monkeypatch.context() as patch:
        patch.setattr(topology, "Site", lambda apis, **others: Site(**others))
        store(tree.clouds["east"].demo)  # A cell reports its state after each change.
        wait_until(lambda: current - urls(tree.top.services, "east").keys() == PER_SITE, "the cell has reported")
        for api in PER_SITE:
            assert "Upgrade nova0" in str(ok(tree.top.demo.get(f"/cells/east/{api}/v1/things"), 501))
    wait_until(lambda: urls(tree.top.services, "east").keys() == current, "the upgraded cell has reported")


UNUSED = """
from gevent import monkey; monkey.patch_all()
import pathlib, sys, pytest
from tests.operations.world import CONTROLLER, World
world = World(pathlib.Path(sys.argv[1]), pytest.MonkeyPatch())
world.boot()
world.machines[CONTROLLER].agents["balancer"].move_balancers()
assert world.request("GET", "/nova0/v1/health-issues").ok
packages = ("controller.balancer.", "controller.secrets.", "api.secrets", "host.balancers.")
print(*sorted(name.rpartition(".")[2] for name in sys.modules if any(one in name for one in packages)))
world.close()
"""


@pytest.mark.once
def test_a_cloud_that_does_not_use_them_imports_only_their_declarations(tmp_path):
    command, root = [sys.executable, "-c", UNUSED, tmp_path], Path(__file__).parents[2]
    done = subprocess.run(command, capture_output=True, text=True, cwd=root, timeout=120)
    entry_points = {"agent", "feature", "inventory", "driver", "secrets", "service"}  # They wait for the first use.
    assert set(done.stdout.split()) - entry_points == {"spec"}, done.stderr[-2000:]
