"""A restore does not bring back the access that was revoked after its backup."""

import uuid

import pytest
import requests
from cryptography import x509

from tests.aws.clouds import error_of, running
from tests.faults.lab import upload

pytestmark = pytest.mark.postgresql
WARNING = "access that was revoked after the backup is valid again, because "


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with running(tmp_path_factory.mktemp("restored")) as made:
        yield made


def log_in(cloud, method, scope=None, **proof):
    auth = {"identity": {"methods": [method], method: proof}} | ({"scope": scope} if scope else {})
    return requests.post(f"{cloud.url}/identity/v3/auth/tokens", json={"auth": auth}, timeout=60)


class User:
    """A member of the project, whose password is `first`."""

    def __init__(self, cloud, project):
        admin, self.cloud, self.project = cloud.admin, cloud, project
        self.id = admin.post("identity", "/users", {"user": {"name": uuid.uuid4().hex, "password": "first"}})["user"][
            "id"
        ]
        self.path = f"/users/{self.id}"
        self.role = admin.get("identity", "/roles", name="member")["roles"][0]["id"]
        self.grant = f"/projects/{project}{self.path}/roles/{self.role}"
        admin.ask("PUT", "identity", self.grant)

    def log_in(self, password="first", scope=None):
        scope = scope or {"project": {"id": self.project}}
        return log_in(self.cloud, "password", scope, user={"id": self.id, "password": password})

    def post(self, path, body):
        headers = {"X-Auth-Token": self.log_in().headers["X-Subject-Token"]}
        answer = requests.post(f"{self.cloud.url}/identity/v3{path}", json=body, headers=headers, timeout=60)
        assert answer.ok, answer.text
        return answer.json()


def test_revoked_access_stays_revoked_unless_the_operator_revives_it(cloud, tmp_path):
    machine, admin, account = cloud.machine, cloud.admin, cloud.account()
    leaked, member = cloud.account(project=account.project_id), account.openstack
    kept, changed, disabled, deleted, dismissed = (User(cloud, account.project_id) for _ in range(5))
    kind = "application_credential"
    credential = kept.post(f"{kept.path}/{kind}s", {kind: {"name": "ci"}})[kind]
    terms = {"trustor_user_id": kept.id, "trustee_user_id": changed.id, "project_id": kept.project}
    terms |= {"impersonation": False, "roles": [{"id": kept.role}]}
    trust = kept.post("/OS-TRUST/trusts", {"trust": terms})["trust"]["id"]
    token = kept.log_in().headers["X-Subject-Token"]
    serials = [member.post("nova0", "/certificates", {})["certificate"]["serial"]]
    bucket, image = account.bucket(ACL="public-read"), upload(admin, "shared", b"image data")
    for key in ("withdrawn", "public"):
        account.s3.put_object(Bucket=bucket, Key=key, Body=b"data", ACL="public-read")
    admin.post("image", f"/images/{image}/members", {"member": account.project_id})
    machine.run("backup", old := str(tmp_path / "old.tar"))

    [key] = [one for one in admin.get("identity", "/credentials")["credentials"] if leaked.access_key in one["blob"]]
    admin.ask("DELETE", "identity", f"/credentials/{key['id']}")
    admin.ask("DELETE", "identity", f"{kept.path}/{kind}s/{credential['id']}")
    admin.ask("DELETE", "identity", f"/OS-TRUST/trusts/{trust}")
    admin.ask("PATCH", "identity", changed.path, json={"user": {"password": "second"}})
    admin.ask("PATCH", "identity", disabled.path, json={"user": {"enabled": False}})
    admin.ask("DELETE", "identity", deleted.path)
    admin.ask("DELETE", "identity", dismissed.grant)
    admin.ask("DELETE", "image", f"/images/{image}/members/{account.project_id}")
    headers = {"X-Auth-Token": admin.token, "X-Subject-Token": token}
    assert requests.delete(f"{cloud.url}/identity/v3/auth/tokens", headers=headers, timeout=60).ok
    serials.append(member.post("nova0", "/certificates", {})["certificate"]["serial"])
    for serial in serials:
        member.ask("DELETE", "nova0", f"/certificates/{serial}")
    account.s3.put_object_acl(Bucket=bucket, Key="withdrawn", ACL="private")
    account.s3.put_bucket_acl(Bucket=bucket, ACL="private")
    machine.run("backup", newer := str(tmp_path / "newer.tar"))

    def access():
        crl = x509.load_pem_x509_crl(requests.get(f"{cloud.url}/nova0/v1/crls/{kept.project}", timeout=60).content)
        return {
            kind: log_in(cloud, kind, id=credential["id"], secret=credential["secret"]).ok,
            "trust": bool(admin.get("identity", "/OS-TRUST/trusts")["trusts"]),
            "old password": changed.log_in().ok,
            "disabled": disabled.log_in().ok,
            "deleted": deleted.log_in().ok,
            "role": dismissed.log_in().ok,
            "token": requests.get(f"{cloud.url}/identity/v3/auth/tokens", headers=headers, timeout=60).ok,
            "image": bool(admin.get("image", f"/images/{image}/members")["members"]),
            "bucket": requests.get(f"{cloud.url}/{bucket}", timeout=60).ok,
            "object": requests.get(f"{cloud.url}/{bucket}/withdrawn", timeout=60).ok,
        } | {serial: not crl.get_revoked_certificate_by_serial_number(int(serial, 16)) for serial in serials}

    output = machine.run("restore", old, "--yes").stdout
    assert [name for name, is_open in access().items() if is_open] == []
    assert error_of(leaked.s3.list_buckets) == "InvalidAccessKeyId"
    assert "- application credential ci of " in output and WARNING not in output
    assert kept.log_in().ok and changed.log_in("second").ok and account.s3.list_buckets()["Buckets"]
    assert requests.get(f"{cloud.url}/{bucket}/public", timeout=60).ok

    # The replaced database never had what a newer backup has, which must not be mistaken for revocations.
    done = machine.json("restore", newer, "--yes")
    assert done["revoked"] == [] and done["warnings"][0].startswith(f"{WARNING}the replaced database does not descend")

    assert "applies only" in machine.run("restore", old, "--keep-store", "--revive-access", code=2).stderr
    assert f"{WARNING}--revive-access" in machine.run("restore", old, "--yes", "--revive-access").stdout
    assert all(access().values()) and leaked.s3.list_buckets()["Buckets"]
