"""Keystone's mappings, protocols and identity providers."""

from contextlib import nullcontext

import pytest

from nova0.controller.errors import ApiError
from nova0.controller.federation.backend import MAX_GROUPS_PER_USER
from tests.api.external_accounts import FEDERATION, Provider, ok
from tests.api.identity_requests import V3, give, make, roles_of

CLAIMS = {"email": "ann@example.org", "email_verified": True, "groups": ["dev", "ops"], "odd": {"a": 1}}
SUBJECT = [{"type": "OIDC-sub"}]


@pytest.mark.parametrize(
    ("remote", "name"),
    [
        ({"type": "HTTP_OIDC_EMAIL"}, "ann@example.org"),
        ({"type": "OIDC_CLAIM_email"}, "ann@example.org"),
        ({"type": "OIDC-email_verified", "any_one_of": ["true"]}, "ann"),
        ({"type": "email", "any_one_of": [r"@example\.org$"], "regex": True}, "ann"),
        ({"type": "email", "any_one_of": ["@example.org"]}, None),
        ({"type": "groups", "not_any_of": ["ops"]}, None),
        ({"type": "groups", "not_any_of": ["guests"]}, "ann"),
        ({"type": "groups", "whitelist": ["ops"]}, "ops"),
        ({"type": "groups", "blacklist": ["^o"], "regex": True}, "dev"),
        ({"type": "missing", "not_any_of": ["x"]}, None),
        ({"type": "odd"}, None),
    ],
)
def test_the_conditions_of_a_rule(cloud, remote, name):
    idp = Provider(cloud)
    ok(idp.map({"remote": [remote, *SUBJECT], "local": [{"user": {"name": "{0}"}}]}))
    if name:
        idp.sign_in("ann", claims=CLAIMS)
    else:
        with pytest.raises(ApiError, match="sent the claims email, email_verified"):
            idp.sign_in("ann", claims=CLAIMS)
    assert idp.names("users") == ([name] if name else [])


def test_mapped_groups_and_projects_follow_the_claims_and_manual_grants_stay(cloud):
    idp, group = Provider(cloud), make(cloud.admin, "group", name="ops")
    give(cloud, f"projects/{cloud.demo.project_id}", f"groups/{group}", "member")
    local = {
        "groups": "{0}",
        "domain": {"name": "Default"},
        "projects": [{"name": "{0}", "roles": [{"name": "member"}]}],
    }
    ok(idp.map({"remote": [{"type": "OIDC-groups"}], "local": [local]}))
    ann = idp.sign_in("ann", claims=CLAIMS, project=cloud.demo.project_id)
    user = ok(ann.get(f"{V3}/auth/tokens", headers={"X-Subject-Token": ann.token}))["token"]["user"]
    assert user["OS-FEDERATION"] == {
        "identity_provider": {"id": idp.id},
        "protocol": {"id": "openid"},
        "groups": [{"id": group}],
    }
    assert [one["id"] for one in ok(cloud.admin.get(f"{V3}/users?idp_id={idp.id}&unique_id=ann"))["users"]] == [
        user["id"]
    ]
    give(cloud, f"projects/{cloud.demo.project_id}", f"users/{ann.user_id}", "reader")
    idp.confirm("ann", claims={"groups": ["dev"]})
    assert roles_of(ann) == ["reader"] and idp.names("projects") == ["dev", "ops"]
    assert {one["name"] for one in ok(ann.get(f"{V3}/auth/projects"))["projects"]} == {"demo", "dev"}
    idp.confirm("ann")
    assert roles_of(ann) is None


@pytest.mark.parametrize(
    ("rule", "words"),
    [
        ({"local": [{"user": {"name": "{0}", "type": "local"}}]}, "issuer and subject"),
        ({"local": [{"user": {"id": "{0}"}}]}, "issuer and subject"),
        ({"local": [{"user": {"name": "{1}"}}]}, "{1} refers to no remote entry"),
        ({"remote": [{"type": "a", "any_one_of": ["("], "regex": True}]}, "regular expression"),
        ({"remote": [{"type": "a", "whitelist": [], "blacklist": []}]}, "only one of"),
    ],
)
def test_an_unsafe_or_invalid_rule_is_refused(cloud, rule, words):
    answer = Provider(cloud).map({"remote": SUBJECT, "local": []} | rule)
    assert answer.status_code == 400 and words in answer.text


def test_remote_ids_and_protocols_decide_who_signs_in(cloud):
    idp = Provider(cloud)
    path, ann = f"{FEDERATION}/identity_providers/{idp.id}", idp.sign_in("ann")
    assert cloud.admin.put(f"{path}x", {"identity_provider": {"remote_ids": [idp.row.issuer]}}).status_code == 409
    assert cloud.admin.put(f"{path}/protocols/saml2", {"protocol": {"mapping_id": idp.id}}).status_code == 501
    assert {cloud.demo.get(one).status_code for one in (path, f"{path}/protocols", f"{FEDERATION}/mappings")} == {403}
    ok(cloud.admin.delete(f"{path}/protocols/openid"))
    assert roles_of(ann) is None
    with pytest.raises(ApiError, match="no protocol openid"):
        idp.sign_in("ann")
    ok(cloud.admin.patch(path, {"identity_provider": {"remote_ids": ["other"]}}))
    with pytest.raises(ApiError, match="remote IDs"):
        idp.sign_in("ann")


@pytest.mark.parametrize(
    ("groups", "is_admitted"),
    [
        (["all", "alumni 2025"], False),
        (["all", "alumni\u00a02025"], False),
        (["all", "alumni\ud800"], False),
        (["all"] * MAX_GROUPS_PER_USER + ["alumni"], False),
        (["all", ["alumni"]], False),
        (["all", "class\u00a02025"], True),
    ],
)
def test_an_exclusion_sees_every_value(cloud, groups, is_admitted):
    idp = Provider(cloud)
    ok(idp.map({"remote": [{"type": "groups", "not_any_of": ["^alumni"], "regex": True}], "local": [{"user": {}}]}))
    with nullcontext() if is_admitted else pytest.raises(ApiError, match="no rule of the mapping"):
        idp.sign_in("ann", claims={"groups": groups})
