"""Metadata definitions: the standard namespaces, an admin's own, and what they hold."""

import json
from pathlib import Path

import jsonschema
import pytest
from test_image import V2

import nova0
from nova0.controller.image import metadefs

ALL = V2 + "/metadefs/namespaces"
SIZE = {"title": "Size", "type": "integer", "minimum": 1, "default": 2}


def namespace(cloud, name, **more):
    answer = cloud.admin.post(ALL, {"namespace": name} | more)
    assert answer.status_code == 201, answer.text
    return f"{ALL}/{name}"


def names(http, query=""):
    return [one["namespace"] for one in http.get(ALL + query).json()["namespaces"]]


@pytest.mark.once
def test_the_standard_namespaces_fit_the_schema_and_name_only_what_the_code_names(cloud):
    schema = cloud.demo.get(V2 + "/schemas/metadefs/namespace").json()
    root = Path(nova0.__file__).parent
    code = "".join(file.read_text() for file in root.rglob("*.py") if file.stem != "standard_namespaces")
    for name in names(cloud.demo, "?resource_types=OS::Glance::Image,OS::Nova::Flavor"):
        shown = cloud.demo.get(f"{ALL}/{name}").json()
        jsonschema.validate(shown, schema)
        assert [key for key in shown["properties"] if f'"{key}"' not in code and f':{key}"' not in code] == []
    one = ALL + "/OS::Nova0::Processors"
    for kind, key in (("OS::Nova::Flavor", "hw:cpu_policy"), ("OS::Glance::Image", "hw_cpu_policy")):
        assert key in cloud.demo.get(f"{one}?resource_type={kind}").json()["properties"]
        assert cloud.demo.get(f"{one}/properties/{key}?resource_type={kind}").json()["name"] == "cpu_policy"
    assert [cloud.admin.delete(one).status_code, cloud.admin.post(one + "/tags/a").status_code] == [403, 403]
    assert cloud.admin.post(ALL, {"namespace": "OS::Nova0::Processors"}).status_code == 409


def test_a_namespace_is_made_whole_seen_by_whom_it_is_for_and_protected(cloud):
    admin, demo = cloud.admin, cloud.demo
    assert demo.post(ALL, {"namespace": "mine"}).status_code == 403
    path = namespace(
        cloud,
        "My::Own",
        protected=True,
        properties={"size": SIZE},
        objects=[{"name": "box", "required": ["size"], "properties": {"size": SIZE}}],
        tags=[{"name": "red"}],
        resource_type_associations=[{"name": "My::Thing", "prefix": "my_"}],
    )
    assert demo.get(path).status_code == demo.get(path + "/tags").status_code == 404
    assert "My::Own" not in names(demo) and "My::Thing" not in demo.get(V2 + "/metadefs/resource_types").text
    assert names(admin, "?resource_types=My::Thing&visibility=private") == ["My::Own"]
    assert [admin.delete(path + part).status_code for part in ("", "/tags", "/objects/box")] == [403] * 3
    changed = admin.get(path).json() | {"namespace": "My::New", "visibility": "public", "protected": False}
    assert admin.put(path, changed).ok and admin.get(path).status_code == 404
    shown = demo.get(ALL + "/My::New?resource_type=My::Thing").json()
    assert shown["properties"] == shown["objects"][0]["properties"] == {"my_size": SIZE}
    assert "My::Thing" in demo.get(V2 + "/metadefs/resource_types").text
    assert admin.put(namespace(cloud, "other"), {"namespace": "My::New"}).status_code == 409
    assert admin.delete(ALL + "/My::New/resource_types/My::Thing").ok
    assert demo.get(ALL + "/My::New/resource_types").json() == {"resource_type_associations": []}
    assert admin.delete(ALL + "/My::New").ok and "My::New" not in names(admin)


@pytest.mark.parametrize(("kind", "more"), [("properties", SIZE), ("objects", {"description": "d"}), ("tags", {})])
def test_parts_are_made_renamed_and_deleted(cloud, kind, more):
    admin, path = cloud.admin, f"{namespace(cloud, kind, visibility='public')}/{kind}"

    def create(name):
        return admin.post(f"{path}/{name}") if kind == "tags" else admin.post(path, {"name": name} | more)

    assert [create(name).status_code for name in ("a", "b", "a", "x" * 81)] == [201, 201, 409, 400]
    shown = cloud.demo.get(path + "/a").json()
    assert shown.items() >= ({"name": "a"} | more).items()
    assert [admin.put(path + "/a", shown | {"name": name}).status_code for name in "bcd"] == [409, 200, 404]
    assert cloud.demo.delete(path + "/b").status_code == 403
    assert [admin.delete(path + "/b").status_code for _ in "12"] == [204, 404]
    assert len(admin.get(path).json()[kind]) == 1
    assert admin.delete(path).ok and not admin.get(path).json()[kind]


def test_tags_are_replaced_or_appended_and_come_in_pages(cloud):
    admin, path = cloud.admin, namespace(cloud, "paged", tags=[{"name": "old"}]) + "/tags"
    assert admin.post(path, {"tags": [{"name": "b"}, {"name": "a"}]}).status_code == 201
    assert admin.post(path, {"tags": [{"name": "c"}]}, headers={"X-Openstack-Append": "True"}).ok
    assert admin.post(path, {"tags": [{"name": "d"}, {"name": "d"}]}).status_code == 409
    first = admin.get(path + "?limit=2&sort_key=name&sort_dir=asc").json()
    assert [tag["name"] for tag in first["tags"] + admin.get("/image" + first["next"]).json()["tags"]] == list("abc")


def test_namespaces_are_bounded_in_number_and_size(cloud, monkeypatch):
    large = {f"p{number}": SIZE | {"description": "x" * 4000} for number in range(70)}
    assert cloud.admin.post(ALL, {"namespace": "large", "properties": large}).status_code == 413
    path = namespace(cloud, "full", tags=[{"name": str(number)} for number in range(1000)])
    assert cloud.admin.post(path + "/tags/more").status_code == 413
    monkeypatch.setattr(metadefs, "MOST_NAMESPACES", 1)
    assert cloud.admin.post(ALL, {"namespace": "more"}).status_code == 413


@pytest.mark.once
def test_openstack_client_reads_them(clients):
    assert "OS::Nova0::Devices" in clients.openstack("image", "metadef", "namespace", "list")
    listed = json.loads(clients.openstack("image", "metadef", "property", "list", "OS::Nova0::Memory", "-fjson"))
    assert [one["name"] for one in listed] == ["mem_page_size"]
