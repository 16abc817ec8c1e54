"""Members get private flavors for the sizes that they request, within their limits."""

import pytest

from nova0.config import CONF
from nova0.controller.compute import custom_flavors, flavors
from nova0.controller.context import RequestContext
from nova0.controller.db.operation_tables import FactRow

pytestmark = pytest.mark.postgresql


@pytest.fixture(scope="module", autouse=True)
def new_cloud(cloud):
    cloud.services.store.write(flavors.seed_flavors)


@pytest.fixture
def options():
    yield lambda custom_flavors: CONF.set_override("custom_flavors", custom_flavors)
    CONF.clear_override("custom_flavors")


def sized(http, vcpus=1, ram=300, disk=3):
    return http.post("/nova0/v1/custom-flavors", {"flavor": {"vcpus": vcpus, "ram": ram, "disk": disk}})


def test_an_existing_plain_flavor_is_reused(cloud):
    assert sized(cloud.demo, 2, 4096, 40).json()["flavor"]["name"] == "m1.medium"
    assert cloud.admin.post("/v2.1/flavors/2/os-extra_specs", {"extra_specs": {"a": "b"}}).ok
    assert sized(cloud.demo, 1, 2048, 20).json()["flavor"]["name"].startswith("custom-")


def test_a_custom_flavor_is_private_and_is_created_once(cloud):
    mine, again, theirs = (sized(http).json()["flavor"]["id"] for http in (cloud.demo, cloud.demo, cloud.admin))
    assert mine == again != theirs
    shown = cloud.demo.get(f"/v2.1/flavors/{mine}").json()["flavor"]
    assert (shown["vcpus"], shown["ram"], shown["disk"], shown["os-flavor-access:is_public"]) == (1, 300, 3, False)
    assert cloud.demo.get(f"/v2.1/flavors/{theirs}").status_code == 404


def test_deleting_a_project_deletes_only_its_custom_flavors(cloud):
    project = cloud.admin.post("/identity/v3/projects", {"project": {"name": "gone"}}).json()["project"]["id"]
    context = RequestContext(request_id="req-1", user_id="u", project_id=project, roles=frozenset({"member"}))
    own = cloud.services.store.write(lambda: custom_flavors.find_or_create(context, vcpus=1, memory_mb=9, root_gb=1))
    other = sized(cloud.demo).json()["flavor"]["id"]
    assert cloud.admin.delete(f"/identity/v3/projects/{project}").status_code == 204
    assert [cloud.admin.get(f"/v2.1/flavors/{id}").status_code for id in (own.flavor_id, other)] == [404, 200]


@pytest.mark.parametrize(
    ("size", "status", "text"),
    [
        ({"vcpus": 10_000}, 403, "Quota exceeded for cores"),
        ({"ram": 2**30}, 403, "Quota exceeded for ram"),
        ({"disk": 161}, 403, "at most 160 GiB"),
        ({"disk": 0}, 400, "disk"),
        ({"ram": 2**31}, 400, "ram"),
        ({"vcpus": "2"}, 400, "vcpus"),
    ],
)
def test_a_refused_size_creates_nothing(cloud, size, status, text):
    before = cloud.demo.get("/v2.1/flavors").json()
    answer = sized(cloud.demo, **size)
    assert answer.status_code == status and text in answer.text
    assert cloud.demo.get("/v2.1/flavors").json() == before


def test_the_number_of_custom_flavors_is_limited(cloud, monkeypatch):
    assert sized(cloud.demo, ram=301).ok
    monkeypatch.setattr(custom_flavors, "MAX_PER_PROJECT", 1)
    assert sized(cloud.demo, ram=301).ok and sized(cloud.demo, ram=302).status_code == 403


def test_the_option_overrides_the_default_of_new_and_upgraded_clouds(cloud, options):
    options(custom_flavors=False)
    assert "custom_flavors" in sized(cloud.demo, ram=303).text
    assert sized(cloud.demo, 2, 4096, 40).ok and sized(cloud.admin, ram=303).ok
    cloud.services.store.write(lambda: FactRow.delete().where(FactRow.name == flavors.CUSTOM_BY_DEFAULT).execute())
    cloud.services.store.write(flavors.seed_flavors)  # Each start of an upgraded cloud calls this.
    options(custom_flavors=None)
    assert sized(cloud.demo, ram=303).status_code == 403
    options(custom_flavors=True)
    assert sized(cloud.demo, ram=303).ok
