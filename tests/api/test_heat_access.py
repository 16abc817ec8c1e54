"""The rights of Heat's callers, trusts and stack accounts. tests/contract/test_heat.py runs the real Heat."""

import uuid

import pytest

from nova0.controller.api import orchestration
from nova0.controller.api.request import Answer
from nova0.controller.auth import expiry, stack_accounts
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.db.identity_tables import ApplicationCredentialRow, CredentialRow, ProjectRow, TrustRow, UserRow
from nova0.controller.heat import accounts, installation
from nova0.controller.heat.tables import HeatRow
from nova0.controller.identity import passwords, signers
from tests.api.external_accounts import ok
from tests.api.identity_requests import V3, ask_token, by_password, holder, logged_in, make, member, role_id, roles_of
from tests.api.served import PASSWORD

STACK = "stacks/lab/0b7a"


def start(cloud):
    """Do what the controller does before it starts Heat."""
    hashed = passwords.hash_password(PASSWORD)
    cloud.store.write(lambda: (accounts.ensure(hashed), HeatRow.change({"status": "starting"}, status="running")))
    cloud.services.tokens.forget()


@pytest.fixture
def heat(cloud, monkeypatch):
    """Provide a client with Heat's own account. Each request that reaches Heat succeeds."""
    monkeypatch.setattr(installation, "obstacle", lambda _: "")
    monkeypatch.setattr(orchestration, "_exchange", lambda *_: Answer({}))
    ok(cloud.admin.put("/nova0/v1/addons/heat"))
    start(cloud)
    yield logged_in(cloud, accounts.USER_ID, domain=stack_accounts.DOMAIN_ID)
    ok(cloud.admin.delete("/nova0/v1/addons/heat"))


def stack_account(cloud, heat, owner):
    """Create a project and an account as Heat does for a stack of `owner`, and log in."""
    project = make(heat, "project", name=f"{owner.project_id}-{uuid.uuid4()}"[:64])
    user = make(heat, "user", default_project_id=project)
    ok(heat.put(f"{V3}/projects/{project}/users/{user}/roles/{accounts.ROLE_ID}"))
    return logged_in(cloud, user, project=project)


def status(user, method, path):
    body = () if method in ("get", "delete") else ({},)
    return getattr(user, method)(f"/nova0/heat/v1/{user.project_id}/{path}", *body).status_code


def add_credential(user, **more):
    body = {"application_credential": {"name": uuid.uuid4().hex} | more}
    return user.post(f"{V3}/users/{user.user_id}/application_credentials", body)


def test_a_reader_can_only_read_and_preview(cloud, heat):
    reader = member(cloud, "reader")
    assert status(reader, "get", STACK) == status(reader, "post", "stacks/preview") == 200
    for method in ("post", "put", "patch", "delete"):
        for path in ("stacks", STACK, f"{STACK}/actions", f"{STACK}/resources/a/signal", f"{STACK}/stacks/preview"):
            assert (status(reader, method, path), status(cloud.demo, method, path)) == (403, 200)
    assert status(reader, "get", f"{STACK}/resources/a/signal?_%6dethod=POST") == 400


def test_a_credential_with_access_rules_cannot_store_a_template_for_the_trust(cloud, heat):
    rules = [{"service": "orchestration", "method": method, "path": "/**"} for method in ("PUT", "PATCH", "POST")]
    limited = holder(cloud, ask_token(cloud, ok(add_credential(member(cloud), access_rules=rules))))
    assert status(limited, "put", STACK) == status(limited, "patch", STACK) == 403
    assert status(limited, "post", f"{STACK}/resources/a/signal") == status(limited, "put", f"{STACK}/preview") == 200


def test_a_start_reduces_the_trusts_of_an_earlier_release_to_the_role_member(cloud, heat):
    admin, other = member(cloud, "admin"), make(cloud.admin, "user")
    roles = [{"id": role_id(cloud, name)} for name in ("admin", "manager", "member", "reader")]
    common = {"trustor_user_id": admin.user_id, "project_id": admin.project_id, "impersonation": True, "roles": roles}
    trusts = {
        id: ok(admin.post(f"{V3}/OS-TRUST/trusts", {"trust": common | {"trustee_user_id": id}}))["trust"]["id"]
        for id in (accounts.USER_ID, other)
    }
    start(cloud)
    of_heat, of_other = (
        roles_of(holder(cloud, ask_token(cloud, by_password(user), {"OS-TRUST:trust": {"id": id}})))
        for user, id in trusts.items()
    )
    assert of_heat == ["member", "reader"] and "admin" in of_other


def test_a_stack_account_can_only_signal_and_poll(cloud, heat):
    guest = stack_account(cloud, heat, member(cloud))
    for path in ("stacks/lab", f"{STACK}/resources/a/metadata", "software_deployments/metadata/0b7a"):
        assert status(guest, "get", path) == 200
    assert status(guest, "post", f"{STACK}/resources/a/signal") == 200
    assert status(guest, "post", f"{STACK}/actions") == add_credential(guest).status_code == 403
    for path, body in [
        (f"{V3}/users/{guest.user_id}/credentials/OS-EC2", {"tenant_id": guest.project_id}),
        (f"{V3}/users/{guest.user_id}/password", {"user": {"original_password": PASSWORD, "password": "x" * 20}}),
        (f"{V3}/OS-TRUST/trusts", {}),
        ("/v2.1/os-keypairs", {"keypair": {"name": "mine"}}),
        ("/v2.1/os-certificates", {}),
    ]:
        assert guest.post(path, body).status_code == 403, path


def test_the_credentials_that_a_stack_account_has_created_stop_and_are_deleted(cloud, heat):
    user, guest = member(cloud), stack_account(cloud, heat, member(cloud))
    credential = ok(add_credential(user))
    key = ok(user.post(f"{V3}/users/{user.user_id}/credentials/OS-EC2", {"tenant_id": user.project_id}))["credential"]
    ok(user.post("/v2.1/os-keypairs", {"keypair": {"name": "mine"}}))
    trust = {"trustor_user_id": user.user_id, "trustee_user_id": cloud.demo.user_id, "impersonation": True}
    ok(user.post(f"{V3}/OS-TRUST/trusts", {"trust": trust}))
    columns = ApplicationCredentialRow.user_id, CredentialRow.user_id, KeypairRow.user_id, TrustRow.trustor_user_id

    def count():
        return cloud.store.read(lambda: [one.model.select().where(one == user.user_id).count() for one in columns])

    moved = {"domain_id": stack_accounts.DOMAIN_ID, "default_project_id": guest.project_id}
    cloud.store.write(lambda: UserRow.change({"id": user.user_id}, **moved))
    cloud.services.tokens.forget()
    assert ask_token(cloud, credential).status_code == 401 and signers.find(cloud.services, key["access"]) is None
    assert count() == [1] * 4
    start(cloud)
    assert count() == [0] * 4


def test_a_stack_account_stops_while_the_project_of_its_stack_is_disabled_or_expired(cloud, heat):
    owner = member(cloud)
    guest = stack_account(cloud, heat, owner)
    for columns, expected in [
        ({"enabled": False}, 401),
        ({"enabled": True}, 200),
        ({"extra": {expiry.EXPIRES_AT: expiry.written(0)}}, 401),
        ({"extra": {}}, 200),
    ]:
        cloud.store.write(lambda columns=columns: ProjectRow.change({"id": owner.project_id}, **columns))
        cloud.services.tokens.forget()
        assert status(guest, "post", f"{STACK}/resources/a/signal") == expected
        assert ask_token(cloud, by_password(guest.user_id), "unscoped").ok == (expected == 200)


def test_the_stacks_of_a_project_have_a_limited_number_of_accounts(cloud, heat, monkeypatch):
    monkeypatch.setattr(stack_accounts, "MAX_PER_PROJECT", 2)
    owner = member(cloud)
    guest, _ = (stack_account(cloud, heat, owner) for _ in range(2))
    for project, cause in (guest.project_id, "at most 2 accounts"), (None, "project of a stack"):
        assert cause in heat.post(f"{V3}/users", {"user": {"name": "more", "default_project_id": project}}).text
    assert stack_account(cloud, heat, member(cloud))
