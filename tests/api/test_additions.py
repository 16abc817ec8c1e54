"""A new resource is one file, its migration and its test: a cloud to whose Network API tests/additions was added."""

import subprocess
import sys
from pathlib import Path

import pytest
from network_requests import V2, refused
from served import Cloud, Http

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def added(tmp_path_factory):
    words = [sys.executable, str(HERE / "with_additions.py"), str(tmp_path_factory.mktemp("added"))]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        url = process.stdout.readline().strip()
        assert url, "it did not start"
        yield Cloud(url, conductor=None, net=None, nobody=Http(url))
        process.communicate(timeout=20)


@pytest.fixture
def widget(added):
    made = added.demo.post(V2 + "/widgets", {"widget": {"name": "w", "size": 3}})
    assert made.status_code == 201, made.text
    yield made.json()["widget"]
    added.demo.delete(f"{V2}/widgets/{made.json()['widget']['id']}")


def test_it_is_served(added, widget):
    demo, path = added.demo, f"{V2}/widgets/{widget['id']}"
    assert (widget["name"], widget["size"], widget["project_id"]) == ("w", 3, demo.project_id)
    assert demo.get(V2 + "/widgets?size=3").json()["widgets"] == [widget] == [demo.get(path).json()["widget"]]
    assert added.stranger.get(path).status_code == 404
    assert demo.put(path, {"widget": {"size": 4}}).json()["widget"]["size"] == 4
    assert demo.put(path + "/tags/red").status_code == 201
    assert demo.get(path).json()["widget"]["tags"] == demo.get(path + "/tags").json()["tags"] == ["red"]
    assert demo.delete(path).status_code == 204
    refused(demo.get(path), 404, f"Widget {widget['id']}")
    refused(demo.get(path + "/tags"), 404, f"Widget {widget['id']}")


def test_it_counts_against_its_quota(added, widget):
    demo, quota = added.demo, f"{V2}/quotas/{added.demo.project_id}"
    assert demo.get(quota).json()["quota"]["widget"] == 2
    assert demo.get(quota + "/details").json()["quota"]["widget"] == {"limit": 2, "used": 1, "reserved": 0}
    assert added.admin.put(quota, {"quota": {"widget": 1}}).json()["quota"]["widget"] == 1
    refused(demo.post(V2 + "/widgets", {"widget": {}}), 409, "Quota exceeded for resources: ['widget']")
    assert added.admin.delete(quota).status_code == 204
    assert demo.get(quota).json()["quota"]["widget"] == 2


def test_clients_find_it_where_they_look(added):
    extension = added.demo.get(V2 + "/extensions/widget").json()["extension"]
    assert extension["description"] == "Things that have a size."
    assert extension in added.demo.get(V2 + "/extensions").json()["extensions"]
    listed = {one["collection"]: one["links"][0]["href"] for one in added.demo.get(V2 + "/").json()["resources"]}
    assert listed["widgets"] == f"{added.url}{V2}/widgets"
    assert listed["security_groups"] == f"{added.url}{V2}/security-groups"


def test_its_project_is_not_deleted_over_it(added):
    member = added.new_user("maker", "makers", "member")
    made = member.post(V2 + "/widgets", {"widget": {}}).json()["widget"]
    project = f"/identity/v3/projects/{member.project_id}"
    answer = added.admin.delete(project)
    assert (answer.status_code, "1 widgets" in answer.text) == (409, True), answer.text
    assert member.delete(f"{V2}/widgets/{made['id']}").status_code == 204
    assert added.admin.delete(project).status_code == 204


def test_what_is_served_is_missing_no_more(added, cloud):
    for one, code in ((added, 200), (cloud, 404)):
        assert one.demo.get(V2 + "/trunks").status_code == code
    quota = {"quota": {"trunk": 7}}
    refused(cloud.admin.put(f"{V2}/quotas/{cloud.demo.project_id}", quota), 400, "nova0 does not support trunks yet")
    changed = added.admin.put(f"{V2}/quotas/{added.demo.project_id}", quota)
    assert changed.json()["quota"]["trunk"] == 7


def test_its_table_is_compared_with_its_migration():
    program = (
        "import with_additions; with_additions.add(); from nova0.controller.db.base_table import declared; "
        "print(*(table.__name__ for table in declared()))"
    )
    done = subprocess.run([sys.executable, "-c", program], cwd=HERE, capture_output=True, text=True, timeout=60)
    assert {"WidgetRow", "NetworkRow"} <= set(done.stdout.split()), done.stderr


def test_a_purge_names_it_and_deletes_nothing(added, widget):
    answer = added.admin.post("/nova0/v1/operations/purge", {"project_id": added.demo.project_id})
    assert answer.status_code == 409 and "the widgets of a plug-in" in answer.text
    assert added.demo.get(f"{V2}/widgets/{widget['id']}").status_code == 200
