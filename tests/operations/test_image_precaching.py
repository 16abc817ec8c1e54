"""Caches images on the hosts of an aggregate before any server needs them."""

from uuid import uuid4

import pytest

from nova0.controller.api.compute.aggregates import MAX_CACHED_IMAGES
from nova0.mesh.errors import NotAllowed
from nova0.rpcapi.images import ImagesAPI
from tests.operations.test_workflows import OPERATIONS, crash_at_commit, ended
from tests.operations.world import HOSTS


@pytest.fixture
def path(world, option):
    """Return the path that caches images on lab1 and lab2."""
    option("fetch_images", True, "fake")
    created = world.request("POST", "/v2.1/os-aggregates", {"aggregate": {"name": next(world.names)}}).json()
    aggregate = f"/v2.1/os-aggregates/{created['aggregate']['id']}"
    for host in ("lab1", "lab2"):
        assert world.request("POST", f"{aggregate}/action", {"add_host": {"host": host}}).ok
    return f"{aggregate}/images"


def body(*images):
    return {"cache": [{"id": image} for image in images]}


def start(world, path, *images):
    answer = world.request("POST", path, body(*images))
    assert (answer.status_code, answer.content) == (202, b"")
    return world.request("GET", OPERATIONS).json()["operations"][0]["id"]


def holders(world, image):
    return [host for host in HOSTS if (world.machines[host].images.directory / image).exists()]


@pytest.mark.covers("S063", "S074")
@pytest.mark.parametrize("commit", [1, 2, 3, 4])
def test_images_and_kernels_reach_the_aggregate_despite_a_crash(world, path, commit):
    kernel = world.new_image()
    images = world.new_image(kernel_id=kernel), world.new_image()
    crashed = crash_at_commit(world, commit)
    operation = ended(world, start(world, path, *images))
    assert crashed() and (operation["status"], operation["done"], operation["total"]) == ("done", 2, 2)
    assert [(one["name"], one["outcome"]) for one in operation["results"]] == [("lab1", "cached"), ("lab2", "cached")]
    assert [holders(world, image) for image in (kernel, *images)] == [["lab1", "lab2"]] * 3


def test_an_unreachable_host_fails_the_operation_but_not_the_other_hosts(world, path):
    image = world.new_image()
    world.kill("lab1")
    operation = ended(world, start(world, path, image))
    assert operation["status"] == "failed" and "1 of 2 hosts" in operation["error"]
    assert "lab1 is unreachable" in operation["results"][0]["error"] and holders(world, image) == ["lab2"]


def test_a_deleted_image_does_not_stop_the_other_images(world, path):
    first, deleted, last = (world.new_image() for _ in range(3))
    with world.held("cache_image") as reached:
        id = start(world, path, first, deleted, last)
        reached()
        assert world.request("DELETE", f"/image/v2/images/{deleted}").ok
    assert [one["error"] for one in ended(world, id)["results"]] == [f"image {deleted} is no longer active"] * 2
    assert holders(world, last) == ["lab1", "lab2"]


def test_only_the_named_hosts_may_read_the_named_images_until_a_cancellation(world, path):
    def assert_refused(host, image):
        with pytest.raises(NotAllowed):
            world.machines[host].bus.stub(ImagesAPI).stat(image)

    image = world.new_image()
    with world.held("cache_image", "after") as reached:
        id = start(world, path, image)
        reached()
        assert_refused("lab3", image)
        assert_refused("lab1", world.new_image())
        assert world.request("POST", f"{OPERATIONS}/{id}/cancel").ok
    assert ended(world, id)["status"] == "cancelled" and holders(world, image) == ["lab1"]
    assert_refused("lab2", image)


def test_an_invalid_request_starts_nothing(world, path):
    before, image = world.request("GET", OPERATIONS).json(), world.image
    queued = world.request("POST", "/image/v2/images", {"name": "empty"}).json()["id"]
    for images, reason in (
        ([], "attribute cache"),
        (["tiny"], "Invalid input"),
        ([image] * (MAX_CACHED_IMAGES + 1), "attribute cache"),
        ([image] * MAX_CACHED_IMAGES, "Duplicate"),
        ([image, str(uuid4())], "could not be found"),
        ([queued], "not active"),
    ):
        answer = world.request("POST", path, body(*images))
        assert answer.status_code == 400 and reason in answer.text
    assert world.request("DELETE", f"/image/v2/images/{queued}").ok
    assert world.request("POST", "/v2.1/os-aggregates/999/images", body(image)).status_code == 404
    assert world.request("POST", path, body(image), "2.80").status_code == 404
    assert world.users.demo.post(path, body(image), version="2.81").status_code == 403
    assert world.request("GET", OPERATIONS).json() == before
