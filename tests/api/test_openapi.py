"""The OpenAPI document: made of the routes, and true of them."""

import re

import jsonschema
import pytest

pytestmark = pytest.mark.once


@pytest.fixture(scope="module")
def paths(cloud):
    assert cloud.nobody.get("/nova0/v1/openapi.json").status_code == 401
    return cloud.demo.get("/nova0/v1/openapi.json").json()["paths"]


def body_of(operation):
    return operation["requestBody"]["content"]["application/json"]["schema"]


def test_it_has_every_api_at_its_newest_microversion(paths):
    assert {path.split("/")[1] for path in paths} >= {"v2.1", "identity", "image", "network", "placement", "nova0"}
    assert "/v2.1/images" not in paths and "/v2/servers" not in paths
    assert "personality" not in body_of(paths["/v2.1/servers"]["post"])["properties"]["server"]["properties"]
    actions = paths["/v2.1/servers/{server_id}/action"]["post"]
    assert {"reboot", "os-stop"} <= {one["required"][0] for one in body_of(actions)["anyOf"]}
    assert paths["/identity/v3/auth/tokens"]["post"]["security"] == []
    for path, methods in paths.items():
        for operation in methods.values():
            named = [one["name"] for one in operation["parameters"] if one["in"] == "path"]
            assert named == re.findall("{(.*?)}", path)


def test_its_schemas_take_what_the_api_takes(cloud, paths):
    validator = jsonschema.Draft202012Validator(body_of(paths["/identity/v3/regions"]["post"]))
    for id in ("Attic", "a/b", "", 1):
        body = {"region": {"id": id}}
        assert validator.is_valid(body) == cloud.admin.post("/identity/v3/regions", body).ok, id
