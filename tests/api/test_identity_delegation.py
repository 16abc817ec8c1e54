"""Trusts, access rules and EC2 keys: each gives what it says, leads to nothing more, and ends at once."""

import base64
import json

import pytest

from tests import stores
from tests.api.identity_requests import V3, ask_token, give, holder, make, member, role_id, roles_of
from tests.timing import Cost, also_timed

SIGN = """
import datetime, hashlib, json, re
from keystoneclient.contrib.ec2.utils import Ec2Signer
now, signed = datetime.datetime.now(datetime.UTC), []
for moment in (now, now - datetime.timedelta(hours=1)):
    stamp, common = moment.strftime("%Y%m%dT%H%M%SZ"), {"host": "ec2.lab", "path": "/", "verb": "GET", "access": ACCESS}
    scope = f"{ACCESS}/{stamp[:8]}/RegionOne/ec2/aws4_request"
    v2 = {"SignatureVersion": "2", "SignatureMethod": "HmacSHA256", "Timestamp": moment.isoformat()}
    v4 = {"Host": "ec2.lab", "X-Amz-Date": stamp,
          "Authorization": f"AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host;x-amz-date"}
    for more in ({"params": v2 | {"Action": "Describe Things"}},
                 {"params": {"Action": "A"}, "headers": v4, "body_hash": hashlib.sha256().hexdigest()}):
        signed.append(common | more | {"signature": Ec2Signer(SECRET).generate(common | more)})
print(json.dumps(signed))
"""


def trust_of(trustor, trustee, **more):
    trust = {"trustor_user_id": trustor.user_id, "trustee_user_id": trustee.user_id, "impersonation": False}
    trust |= {"project_id": trustor.project_id, "roles": [{"name": "reader"}]}
    return trustor.post(f"{V3}/OS-TRUST/trusts", {"trust": trust | more})


def by_trust(cloud, http, trust):
    return ask_token(cloud, {"token": {"id": http.token}}, {"OS-TRUST:trust": {"id": trust.json()["trust"]["id"]}})


def by_credential(cloud, http, **more):
    path = f"{V3}/users/{http.user_id}/application_credentials"
    made = http.post(path, {"application_credential": {"name": "robot"} | more}).json()["application_credential"]
    return holder(cloud, ask_token(cloud, {"application_credential": {"id": made["id"], "secret": made["secret"]}}))


def ec2_key(http):
    return http.post(f"{V3}/users/{http.user_id}/credentials/OS-EC2", {"tenant_id": http.project_id})


@pytest.mark.parametrize("impersonation", [False, True])
def test_a_trustee_gets_the_roles_of_the_trust_as_often_as_it_says(cloud, impersonation):
    trustor, trustee = member(cloud), cloud.stranger
    trust = trust_of(trustor, trustee, impersonation=impersonation, remaining_uses=1)
    assert by_trust(cloud, cloud.demo, trust).status_code == 401
    cloud.admin.patch(f"{V3}/projects/{trustor.project_id}", {"project": {"enabled": False}})
    assert by_trust(cloud, trustee, trust).status_code == 401, "and that uses nothing up"
    cloud.admin.patch(f"{V3}/projects/{trustor.project_id}", {"project": {"enabled": True}})
    trusted = holder(cloud, by_trust(cloud, trustee, trust))
    assert (trusted.user_id, trusted.project_id) == (
        (trustor if impersonation else trustee).user_id,
        trustor.project_id,
    )
    assert roles_of(trusted) == ["reader"] and trusted.get("/v2.1/servers").ok
    assert by_trust(cloud, trustee, trust).status_code == 401


def test_a_trust_is_of_its_trustors_own_roles(cloud):
    demo, stranger = cloud.demo, cloud.stranger
    assert trust_of(demo, stranger, roles=[{"name": "admin"}]).status_code == 404
    assert trust_of(demo, stranger, project_id=stranger.project_id).status_code == 404
    assert trust_of(demo, stranger, trustor_user_id=cloud.admin.user_id).status_code == 403
    assert "redelegation" in trust_of(demo, stranger, allow_redelegation=True).text
    path = f"{V3}/OS-TRUST/trusts/{trust_of(demo, stranger).json()['trust']['id']}"
    assert [one.get(path).status_code for one in (demo, stranger, cloud.reader)] == [200, 200, 403]
    assert [one.delete(path).status_code for one in (stranger, demo)] == [403, 204]


@pytest.mark.parametrize("end", ["deleted", "role lost", "trustor disabled", "new password"])
def test_its_tokens_end_with_a_trust(cloud, end):
    trustor = member(cloud)
    give(cloud, f"projects/{trustor.project_id}", f"users/{trustor.user_id}", "reader")
    trust = trust_of(trustor, cloud.stranger, roles=[{"name": "member"}])
    trusted = holder(cloud, by_trust(cloud, cloud.stranger, trust))
    assert roles_of(trusted) == ["member", "reader"]
    if end == "deleted":
        trustor.delete(f"{V3}/OS-TRUST/trusts/{trust.json()['trust']['id']}")
    elif end == "role lost":
        cloud.admin.delete(
            f"{V3}/projects/{trustor.project_id}/users/{trustor.user_id}/roles/{role_id(cloud, 'member')}"
        )
    else:
        for change in [{"password": "another"}] if end == "new password" else [{"enabled": False}, {"enabled": True}]:
            cloud.admin.patch(f"{V3}/users/{trustor.user_id}", {"user": change})
    assert roles_of(trusted) is None


@pytest.mark.parametrize("kind", ["trust", "application credential"])
def test_what_was_handed_out_leads_to_no_other_scope_and_no_other_secret(cloud, kind):
    owner, other = member(cloud), make(cloud.admin, "project")
    give(cloud, f"projects/{other}", f"users/{owner.user_id}", "member")
    assert ec2_key(owner).status_code == 201
    if kind == "trust":
        delegated = holder(cloud, by_trust(cloud, cloud.stranger, trust_of(owner, cloud.stranger, impersonation=True)))
    else:
        delegated = by_credential(cloud, owner, roles=[{"name": "reader"}])
    proof = {"token": {"id": delegated.token}}
    assert ask_token(cloud, proof, {"project": {"id": other}}).status_code == 403
    again = delegated if kind == "trust" else holder(cloud, ask_token(cloud, proof))
    assert (again.project_id, roles_of(again)) == (owner.project_id, ["reader"])
    seed = {"user_id": owner.user_id, "type": "totp", "blob": "A" * 32}
    for answer in (
        delegated.get(f"{V3}/credentials"),
        delegated.get(f"{V3}/users/{owner.user_id}/credentials/OS-EC2"),
        delegated.post(f"{V3}/credentials", {"credential": seed}),
        ec2_key(delegated),
        trust_of(delegated, cloud.stranger),
        delegated.post(
            f"{V3}/users/{owner.user_id}/application_credentials", {"application_credential": {"name": "more"}}
        ),
    ):
        assert answer.status_code == 403, answer.url


def test_a_trustee_does_not_make_its_roles_last(cloud):
    manager, trustee = member(cloud, "manager"), cloud.stranger
    trusted = holder(cloud, by_trust(cloud, trustee, trust_of(manager, trustee, roles=[{"name": "manager"}])))
    path = f"{V3}/projects/{manager.project_id}/users/{trustee.user_id}/roles/{role_id(cloud, 'member')}"
    assert (trusted.put(path).status_code, manager.put(path).status_code) == (403, 204)


def test_access_rules_leave_a_credential_those_calls_alone(cloud):
    owner = member(cloud)
    calls = [("compute", "/v2.1/servers"), ("compute", "/v2.1/flavors/{id}"), ("image", "/v2/**")]
    rules = [{"service": service, "method": "GET", "path": path} for service, path in calls]
    robot = by_credential(cloud, owner, access_rules=rules, unrestricted=True)
    for path in ("/v2.1/servers", "/v2.1/servers/?name=x", "/v2.1/flavors/42", "/image/v2/schemas/image"):
        assert robot.get(path).status_code != 401, path
    for path in ("/v2.1/servers/detail", "/v2/servers", "/v2.1/flavors", "/v2.1/flavors/42/os-extra_specs",
                 "/network/v2.0/networks", "/nova0/v1/troubles", f"{V3}/auth/projects"):  # fmt: skip
        assert "No access rule" in robot.get(path).text, path
    assert robot.post("/v2.1/servers", {}).status_code == 401
    assert holder(cloud, ask_token(cloud, {"token": {"id": robot.token}})).get("/v2.1/flavors").status_code == 401
    subject = {"X-Subject-Token": robot.token}
    assert cloud.admin.get(f"{V3}/auth/tokens", headers=subject).status_code == 404
    shown = cloud.admin.get(f"{V3}/auth/tokens", headers=subject | {"OpenStack-Identity-Access-Rules": "1"}).json()
    credential = shown["token"]["application_credential"]
    rule = f"{V3}/users/{owner.user_id}/access_rules/{credential['access_rules'][0]['id']}"
    assert owner.delete(rule).status_code == 403
    assert owner.delete(f"{V3}/users/{owner.user_id}/application_credentials/{credential['id']}").status_code == 204
    assert owner.delete(rule).status_code == 204


@also_timed
def test_no_rule_and_no_path_make_the_comparison_long(cloud, timed):
    rules = [{"service": "compute", "method": "GET", "path": f"/**{'/*' * 108}/{number}"} for number in range(32)]
    robot = by_credential(cloud, member(cloud), access_rules=rules)
    with Cost(timed) as cost:
        assert robot.get("/v2.1/os-cells" + "/" * 8000 + "a").status_code == 401
    assert cost.seconds < 0.3


def test_a_credential_is_its_users_and_sealed_in_the_store(cloud):
    owner = member(cloud)
    made = {"user_id": owner.user_id, "type": "cert", "blob": "the secret itself"}
    assert cloud.demo.post(f"{V3}/credentials", {"credential": made}).status_code == 403
    path = f"{V3}/credentials/{make(owner, 'credential', **made)}"
    assert [one.get(path).status_code for one in (owner, cloud.admin, cloud.demo)] == [200, 200, 403]
    assert "the secret itself" not in cloud.demo.get(f"{V3}/credentials").text
    assert owner.patch(path, {"credential": {"user_id": cloud.admin.user_id}}).status_code == 400
    state = cloud.services.state_dir
    assert "the secret" not in str(stores.sql(stores.location(state / "store.sqlite"), "SELECT * FROM credential"))
    assert (state / "secrets/credential.key").stat().st_mode & 0o777 == 0o600
    for kind, blob in (("totp", "no seed"), ("totp", "AAAA"), ("ec2", "{}")):
        answer = owner.post(f"{V3}/credentials", {"credential": made | {"type": kind, "blob": blob}})
        assert (answer.status_code, "credential.blob" in answer.text) == (400, True)
    assert cloud.admin.delete(f"{V3}/users/{owner.user_id}").ok and cloud.admin.get(path).status_code == 404


def test_a_service_learns_who_has_signed_a_request(cloud, clients):
    owner = member(cloud)
    key = ec2_key(owner).json()["credential"]
    program = f"ACCESS, SECRET = {key['access']!r}, {key['secret']!r}\n{SIGN}"
    v2, v4, *stale = json.loads(clients("python", "-c", program))

    def ask(signed, http=cloud.admin):
        return http.post(f"{V3}/ec2tokens", {"credentials": signed})

    for signed in (v2, v4):
        theirs = holder(cloud, ask(signed))
        assert (theirs.user_id, roles_of(theirs)) == (owner.user_id, ["member", "reader"])
        assert (ask(signed | {"path": "/other"}).status_code, ask(signed, cloud.demo).status_code) == (401, 403)
    assert [ask(signed).status_code for signed in stale] == [401, 401]
    assert ec2_key(theirs).status_code == 403
    assert owner.delete(f"{V3}/users/{owner.user_id}/credentials/OS-EC2/{key['access']}").status_code == 204
    other = cloud.stranger
    make(other, "credential", user_id=other.user_id, project_id=other.project_id, type="ec2", blob=json.dumps(key))
    assert roles_of(theirs) is None, "though another key has its access id now"


@pytest.mark.parametrize(
    ("text", "signature"),
    [  # the examples of S3's guide
        ("GET\n\n\nTue, 27 Mar 2007 19:36:42 +0000\n/johnsmith/photos/puppy.jpg", "bWq2s1WEIj+Ydj0vQ697zp+IXMU="),
        (
            "AWS4-HMAC-SHA256\n20130524T000000Z\n20130524/us-east-1/s3/aws4_request\n"
            "7344ae5b7ee6c3e7e6b0fe0640412a37625d1fbfff95c48bbb2dc43964946972",
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
        ),
    ],
)
def test_an_s3_server_learns_it_too_and_gets_no_token(cloud, text, signature):
    owner = member(cloud)
    blob = json.dumps({"access": owner.user_id, "secret": "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"})
    make(owner, "credential", user_id=owner.user_id, project_id=owner.project_id, type="ec2", blob=blob)
    signed = {
        "access": owner.user_id,
        "signature": signature,
        "token": base64.urlsafe_b64encode(text.encode()).decode(),
    }
    answer = cloud.admin.post(f"{V3}/s3tokens", {"credentials": signed})
    assert answer.json()["token"]["project"]["id"] == owner.project_id and "X-Subject-Token" not in answer.headers
    assert cloud.admin.post(f"{V3}/s3tokens", {"credentials": signed | {"signature": "x"}}).status_code == 401
