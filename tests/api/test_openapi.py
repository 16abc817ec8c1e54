"""The OpenAPI document: made of the routes, and true of them."""

import inspect
import json
import os
import random
import re
import subprocess
import sys
from pathlib import Path

import jsonschema
import pytest
from hostile import routes

from nova0.controller.api import resource
from nova0.controller.api.microversion import MAXIMUM, MINIMUM, Version
from nova0.controller.api.openapi.shapes import responses

pytestmark = pytest.mark.once
DOCUMENT, LOWEST = "/nova0/v1/openapi.json", "?compute=2.1&placement=1.0&volume=3.0"


@pytest.fixture(scope="module")
def document(cloud):
    assert cloud.nobody.get(DOCUMENT).status_code == 401
    return cloud.demo.get(DOCUMENT).json()


@pytest.fixture(scope="module")
def paths(document):
    return document["paths"]


@pytest.fixture(scope="module")
def lowest(cloud):
    return cloud.demo.get(DOCUMENT + LOWEST).json()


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


def test_other_microversions_are_asked_for_by_name(cloud, paths, lowest):
    assert "/v2.1/images" in lowest["paths"] and "/placement/traits" not in lowest["paths"]
    made = [some["/v2.1/os-keypairs"]["post"]["responses"] for some in (lowest["paths"], paths)]
    assert [min(one) for one in made] == ["200", "201"]
    assert made[0]["200"]["headers"]["OpenStack-API-Version"]["schema"] == {"const": "compute 2.1"}
    for query in ("compute=2.999", "placement=2.1", "compute=new"):
        refused = cloud.demo.get(f"{DOCUMENT}?{query}")
        assert refused.status_code == 400 and query.partition("=")[0] in refused.text


def test_a_validator_accepts_it(document, lowest):
    from openapi_spec_validator import OpenAPIV31SpecValidator

    only_there = {path: one for path, one in lowest["paths"].items() if path not in document["paths"]}
    for one in (document, lowest | {"paths": only_there}):
        OpenAPIV31SpecValidator(one).validate()


def test_answers_fit_their_own_description_and_not_anothers(cloud, document):
    def validator(path, status):
        described = document["paths"][path]["get"]["responses"][str(status)]
        described = document["components"]["responses"].get(described.get("$ref", "").split("/")[-1], described)
        return jsonschema.Draft202012Validator(described["content"]["application/json"]["schema"])

    asked = {
        ("/v2.1/flavors", 200): "/v2.1/flavors",
        ("/v2.1/flavors/{flavor_id}", 404): "/v2.1/flavors/none",
        ("/identity/v3/auth/catalog", 200): "/identity/v3/auth/catalog",
        ("/identity/v3/users/{user_id}", 404): "/identity/v3/users/none",
        ("/network/v2.0/ports/{id}", 404): "/network/v2.0/ports/none",
        ("/placement/resource_providers/{provider_id}", 404): "/placement/resource_providers/none",
    }
    bodies = {key: cloud.admin.get(path).json() for key, path in asked.items()}
    for key in asked:
        assert [other for other, body in bodies.items() if validator(*key).is_valid(body)] == [key]


def test_what_only_refuses_has_no_success(paths):
    statuses = paths["/v2.1/servers/{server_id}/shares"]["post"]["responses"]
    assert min(statuses) == "400" and "501" in statuses and "501" not in paths["/v2.1/flavors"]["get"]["responses"]


def test_a_status_or_a_body_that_a_routes_function_names_is_described(paths, lowest):
    """Else its route lacks `also` or `takes`."""
    for mount, route in routes():
        path = (mount + re.sub("<([a-z_]+)[^>]*>", r"{\1}", route.path)).rstrip("/")
        others = {"/placement": (Version(1, 39), Version(1, 0)), "/volume/v3": (Version(3, 71), Version(3, 0))}
        ends = others.get(mount, (MAXIMUM, MINIMUM))
        offering = [some for some, end in zip((paths, lowest["paths"]), ends, strict=True) if route.offered_at(end)]
        for described in [some[path][route.method.lower()] for some in offering if mount != "/v2"]:
            text = inspect.getsource(route.function)
            text = text.replace("Unimplemented(", "ApiError(501").replace(" Gone(", "ApiError(410")
            named = set(re.findall(r"(?:ApiError\(\s*|status=)([0-9]{3})", text))
            assert named <= set(described["responses"]), (route.method, path)
            if re.search(r"request\.body|listing\.wanted", text):
                assert "requestBody" in described, (route.method, path)


def test_a_route_declares_its_responses_by_microversion_and_status():
    shapes = {"2.1": {"things": [{"id": object, "size": (int, None)}]}, "2.5": {202: None}}
    [route] = resource.route("POST", "/things", returns=shapes)(lambda request: None).routes
    size = {"anyOf": [{"type": "integer"}, {"type": "null"}]}
    thing = {"type": "object", "required": ["id", "size"], "properties": {"id": {}, "size": size}}
    [(status, schema)] = responses(route, Version(2, 4))
    assert (status, schema["properties"]) == (200, {"things": {"type": "array", "items": thing}})
    assert responses(route, Version(2, 5)) == [(202, {"type": "null"})]


def fuzzed(*words):
    """In a process of its own, which gevent has not patched."""
    command = [sys.executable, Path(__file__).with_name("openapi_fuzz.py"), *words]
    done = subprocess.run(command, capture_output=True, text=True)
    print(done.stdout)
    assert done.returncode == 0, done.stdout.partition("never a success")[0][-8000:] + done.stderr[-3000:]
    figures = json.loads(done.stdout.splitlines()[-1])
    assert figures["share_2xx"] > 0.2 and figures["succeeded"] > 0.8 * figures["can_succeed"], "it does not get far"


@pytest.mark.full
@pytest.mark.timeout(1500)
def test_schemathesis_gets_no_answer_that_is_not_described():
    fuzzed("--seed=0")


@pytest.mark.long
def test_schemathesis_for_ten_minutes():
    seed = os.environ.get("NOVA0_TEST_SEED") or random.randrange(10**6)
    fuzzed(f"--seed={seed}", "--examples=4", "--seconds=600")
