"""Validation errors do not repeat the values of secret fields."""

import re

import pytest

from nova0.controller.api.application import routes_at
from nova0.controller.errors import ApiError
from nova0.controller.formats import validation as v
from nova0.controller.formats.keywords import SECRET, inner
from nova0.controller.specs import registry

VALUE = "topSECRET"
SECRET_NAME = re.compile(
    r"(.*_)?(password|passphrase|passcode|secret|token|signature|payload|blob|private_key|auth_key|user_data|env|env_file)"
    r"|adminPass|backup_url|personality"
)
NOT_SECRET = {"lock_password"}


def fields(schema):
    yield from schema.get("properties", {}).items()
    for one in inner(schema):
        yield from fields(one)


def has_mark(schema):
    return SECRET in schema or any(map(has_mark, inner(schema)))


def test_every_field_that_is_named_like_a_secret_is_marked():
    found = {}
    for route in (one for api in registry.apis().values() for mount in api.mounts for one in routes_at(mount)):
        schemas = [*route.body.values(), *route.query.values(), route.takes() if callable(route.takes) else route.takes]
        for name, field in (one for schema in filter(None, schemas) for one in fields(schema)):
            if SECRET_NAME.fullmatch(name) and name not in NOT_SECRET and route.method != "GET":
                found[f"{route.method} {route.path} {name}"] = has_mark(field)
    assert len(found) > 25 and [name for name, is_marked in found.items() if not is_marked] == []


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ({"type": "string", "maxLength": 3}, VALUE),
        ({"type": "string", "minLength": 30}, VALUE),
        ({"type": "string", "pattern": "x"}, VALUE),
        ({"type": "string", "format": "uuid"}, VALUE),
        ({"type": "string"}, [VALUE]),
        ({"enum": ["x"]}, VALUE),
        ({"const": "x"}, VALUE),
        ({"oneOf": [{"type": "string", "maxLength": 3}, {"type": "null"}]}, VALUE),
        ({"oneOf": [{"type": "integer"}, {"type": "null"}]}, VALUE),
        ({"type": "array", "uniqueItems": True}, [VALUE, VALUE]),
        ({"type": "array", "items": v.UUID}, [VALUE]),
        (v.mapping(v.TEXT, most=1), {"a": VALUE, "b": VALUE}),
    ],
)
def test_no_keyword_quotes_a_secret_or_the_object_around_it(schema, value):
    body = v.wrapped("user", {"key": v.secret(schema), "name": v.UUID})
    for given in ({"user": {"key": value}}, {"user": [{"key": value}]}, [{"user": {"key": value}}]):
        with pytest.raises(ApiError) as refusal:
            v.check(body, given)
        assert VALUE not in refusal.value.message and "The value " in refusal.value.message
    with pytest.raises(ApiError, match="Value: visible"):
        v.check(body, {"user": {"name": "visible"}})


def test_no_refusal_repeats_a_secret(cloud, compute):
    long, server = VALUE * 8000, compute.boot("secretive")
    application = f"/nova0/v1/servers/{server}/application"
    answers = {
        "env.DB_PASSWORD": cloud.demo.patch(application, {"application": {"env": {"DB_PASSWORD": long}}}),
        "env": cloud.demo.patch(application, {"application": {"env": [f"DB_PASSWORD={VALUE}"]}}),
        "password": cloud.demo.post(f"{application}/check", {"password": long}),
        "adminPass": cloud.demo.post(f"/v2.1/servers/{server}/action", {"changePassword": {"adminPass": long}}),
        "user.password": cloud.admin.post("/identity/v3/users", {"user": {"name": "u", "password": long}}),
        "url": cloud.admin.post("/nova0/v1/alert-destinations", {"alert_destination": {"url": long}}),
    }
    for field, answer in answers.items():
        assert answer.status_code == 400 and f"{field}. The value" in answer.text and VALUE not in answer.text
