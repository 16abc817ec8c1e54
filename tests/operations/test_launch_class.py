"""The launch of one server in each project of a class."""

import base64

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.workflows import launch_class
from tests.operations.test_workflows import OPERATIONS, commits, crash_at_commit, ended, start, student
from tests.operations.world import CONTROLLER, HOSTS

USER_DATA = base64.b64encode(b"#cloud-config\npassword: the-answer\n").decode()
UUID = "0b6b0a52-7a0b-4f0e-8f3b-5f0c4c1d2e3f"


@pytest.fixture(autouse=True)
def purged_classes(world):
    """Purge each test's class, which must also remove its servers and its access to images."""
    yield
    world.stop_watching()
    projects = world.request("GET", "/identity/v3/projects").json()["projects"]
    for name in {one.get("nova0:class") for one in projects} - {None}:
        assert ended(world, start(world, "purge", {"class": name}))["status"] == "done"
    assert world.sql("SELECT member_id FROM image_member") == []


def new_class(world, *students):
    """Create a class with a project for each dictionary of attributes. Return its name and the projects' IDs."""
    name = f"class-{next(world.names)}"
    listed = [student(f"{name}-{number}", **more) for number, more in enumerate(students)]
    assert ended(world, start(world, "create-class", {"name": name, "students": listed}))["status"] == "done"
    return name, [world.sql("SELECT id FROM project WHERE name = ?", one["project"])[0][0] for one in listed]


def request(world, name, **more):
    return {"class": name, "server": {"name": "homework", "imageRef": world.image, "flavorRef": "42", **more}}


def launch(world, name, **more):
    return ended(world, start(world, "launch-class", request(world, name, **more)))


def outcomes(operation):
    return [one["outcome"] for one in sorted(operation["results"], key=lambda one: one["name"])]


def servers_of(world, project):
    return [id for (id,) in world.sql("SELECT uuid FROM instance WHERE project_id = ? AND deleted_at IS NULL", project)]


@pytest.mark.postgresql
@pytest.mark.parametrize("number", commits(12))
def test_each_student_gets_one_server_despite_a_crash(world, number):
    name, projects = new_class(world, {}, {})
    crashed = crash_at_commit(world, number)
    id = start(world, "launch-class", request(world, name, user_data=USER_DATA))
    assert USER_DATA not in str(world.sql("SELECT data FROM operation WHERE uuid = ?", id))
    operation = ended(world, id)
    assert crashed() and (operation["status"], outcomes(operation)) == ("done", ["created"] * 2), operation
    assert [servers_of(world, one) for one in projects] == [[one["id"]] for one in operation["results"]]
    assert "secret" not in str(world.sql("SELECT data FROM operation WHERE uuid = ?", id))


def test_a_server_has_the_students_network_and_key_and_the_teachers_private_image_and_flavor(world):
    name, projects = new_class(world, {}, {})
    [(user,)] = world.sql('SELECT id FROM "user" WHERE name = ?', f"{name}-0")
    public = Ed25519PrivateKey.generate().public_key()
    text = public.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()
    assert world.request(
        "POST", "/v2.1/os-keypairs", {"keypair": {"name": "k", "public_key": text, "user_id": user}}
    ).ok
    image = world.new_image()
    patch = [{"op": "replace", "path": "/visibility", "value": "shared"}]
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    assert world.session.patch(f"{world.url}/image/v2/images/{image}", json=patch, headers=headers).ok
    assert world.request("POST", f"/image/v2/images/{image}/members", {"member": "former"}).ok
    patch[0]["value"] = "private"
    assert world.session.patch(f"{world.url}/image/v2/images/{image}", json=patch, headers=headers).ok
    size = {"flavor": {"vcpus": 1, "ram": 65, "disk": 1}}
    flavor = world.request("POST", "/nova0/v1/custom-flavors", size).json()["flavor"]["id"]

    results = launch(world, name, imageRef=image, flavorRef=flavor, tags=["week1"])["results"]

    assert [one.get("note") for one in results] == [None, "no SSH key"]
    first, second = (world.show(one["id"]) for one in results)
    assert (first["user_id"], first["key_name"], first["tags"], second["key_name"]) == (user, "k", ["week1"], None)
    for server, project in zip((first, second), projects, strict=True):
        query = "SELECT n.project_id FROM port p JOIN network n ON n.id = p.network_id WHERE p.device_id = ?"
        assert (server["tenant_id"], world.sql(query, server["id"])) == (project, [(project,)])
    members = world.request("GET", f"/image/v2/images/{image}/members").json()["members"]
    assert {one["member_id"] for one in members} == set(projects)


def test_a_repetition_serves_only_the_students_who_failed(world):
    name, projects = new_class(world, {}, {"quotas": {"instances": 0}}, {"expires": "2001-01-01T00:00:00Z"})
    first = launch(world, name)
    assert (first["status"], outcomes(first)) == ("failed", ["created", "failed", "failed"])
    errors = " ".join(one["error"] for one in first["results"])
    assert "2 of 3" in first["error"] and "Quota exceeded" in errors and "expired" in errors
    kept = servers_of(world, projects[0])
    assert world.request("PUT", f"/v2.1/os-quota-sets/{projects[1]}", {"quota_set": {"instances": 1}}).ok
    assert outcomes(launch(world, name)) == ["skipped", "created", "failed"]
    assert servers_of(world, projects[0]) == kept and servers_of(world, projects[2]) == []


def test_a_failed_build_is_replaced_but_a_server_that_has_run_is_kept(world):
    name, [project] = new_class(world, {})
    world.only()
    [failed] = launch(world, name)["results"]
    assert "No valid host" in failed["error"] and servers_of(world, project) == []
    world.only(*HOSTS)
    [created] = launch(world, name)["results"]
    assert world.request("POST", f"/v2.1/servers/{created['id']}/action", {"os-resetState": {"state": "error"}}).ok
    world.store.write(lambda: launch_class._delete_failed_build(created["id"]))  # Its owner repaired a failed build.
    [refused] = launch(world, name)["results"]
    assert "was kept" in refused["error"] and servers_of(world, project) == [created["id"]]


def test_each_student_gets_a_copy_of_the_teachers_volume_snapshot(world):
    name, projects = new_class(world, {}, {"quotas": {"volumes": 0}})
    volume = world.new_volume(imageRef=world.image)
    snapshot = world.request("POST", "/volume/v3/snapshots", {"snapshot": {"volume_id": volume}}).json()["snapshot"]
    world.wait_idle()
    root = {"source_type": "snapshot", "destination_type": "volume", "uuid": snapshot["id"], "boot_index": 0}
    operation = launch(world, name, imageRef="", block_device_mapping_v2=[root | {"volume_size": 1}])
    assert outcomes(operation) == ["created", "failed"], operation
    assert world.sql("SELECT project_id FROM volume WHERE snapshot_id = ?", snapshot["id"]) == [(projects[0],)]
    assert world.request("DELETE", f"/volume/v3/snapshots/{snapshot['id']}").ok


def test_the_teachers_own_network_is_refused(world):
    name, [project] = new_class(world, {})
    [result] = launch(world, name, networks=[{"uuid": world.network}])["results"]
    assert "could not be found" in result["error"] and servers_of(world, project) == []


def test_a_restored_database_does_not_create_a_server_that_may_exist(world):
    name, [project] = new_class(world, {})
    world.kill(CONTROLLER)
    id = start(world, "launch-class", request(world, name))
    world.store.write(outdated_servers.mark_unfinished)
    world.start(CONTROLLER)
    [result] = ended(world, id)["results"]
    assert "was restored" in result["error"] and servers_of(world, project) == []


@pytest.mark.parametrize(
    ("more", "word"),
    [
        ({"key_name": "teacher"}, "key_name"),
        ({"max_count": 2}, "max_count"),
        ({"networks": [{"port": UUID}]}, "networks"),
        ({"flavorRef": "unknown"}, "Flavor"),
        ({"imageRef": UUID}, "image"),
        ({"metadata": {"nova0:expires_at": "2001-01-01T00:00:00Z"}}, "has passed"),
        (
            {"block_device_mapping_v2": [{"source_type": "volume", "destination_type": "volume", "uuid": UUID}]},
            "existing volume",
        ),
    ],
)
def test_an_invalid_request_is_refused_by_name(world, more, word):
    answer = world.request("POST", f"{OPERATIONS}/launch-class", request(world, new_class(world, {})[0], **more))
    assert answer.status_code == 400 and word in answer.text, answer.text


def test_only_an_administrator_launches_and_only_for_an_existing_class(world):
    path, body = f"{OPERATIONS}/launch-class", request(world, "unknown")
    assert world.users.as_user("demo", "demo").post(path, body).status_code == 403
    assert world.request("POST", path, body).status_code == 404
