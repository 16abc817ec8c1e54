"""Each name by which an AWS policy selects a user identifies one account."""

import pytest

from nova0.controller.auth.aws_policy.requester import account_id
from tests.api.external_accounts import SSO, Provider, ok
from tests.api.identity_requests import V3, give, logged_in, make, member
from tests.aws.clouds import ISOLATED, Account, policy
from tests.contract.lab import refusal


class Team:
    """A project with local and external users, and another project's bucket."""

    def __init__(self, cloud):
        self.cloud, self.idp, self.project = cloud, Provider(cloud), make(cloud.admin, "project")
        self.idp.rule("staff", self.project)
        self.owner = self._account(member(cloud))
        self.bucket = self.owner.bucket()
        self.owner.s3.put_object(Bucket=self.bucket, Key="k")

    def _account(self, user):
        path = f"{V3}/users/{user.user_id}/credentials/OS-EC2"
        key = ok(self.cloud.admin.post(path, {"tenant_id": user.project_id}))["credential"]
        account = Account(self.cloud.url, key["access"], key["secret"], user)
        account.id = user.user_id
        return account

    def local(self, name, project=None):
        id = make(self.cloud.admin, "user", name=name, domain_id=make(self.cloud.admin, "domain"))
        give(self.cloud, f"projects/{project or self.project}", f"users/{id}", "member")
        return self._account(logged_in(self.cloud, id, project=project or self.project))

    def external(self, subject, name):
        return self._account(self.idp.sign_in(subject, "staff", name=name, project=self.project))

    def arn(self, name):
        return f"arn:aws:iam::{account_id(self.project)}:user/{name}"

    def selectors(self, name):
        """Return each way in which a statement can select the user with this name."""
        return [
            {"Principal": {"AWS": self.arn(name)}},
            {"Condition": {"StringEquals": {"aws:username": name}}},
            {"Condition": {"ArnLike": {"aws:PrincipalArn": f"arn:aws:iam::*:user/{name}"}}},
        ]

    def readers(self, users, *statements):
        common = {"Principal": {"AWS": account_id(self.project)}, "Action": "s3:GetObject", "Resource": "*"}
        self.owner.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(*(common | one for one in statements)))
        return [one for one in users if not refusal(lambda one=one: one.s3.get_object(Bucket=self.bucket, Key="k"))]

    def assert_selects(self, name, users, *, allowed, denied):
        for selector in self.selectors(name):
            assert self.readers(users, selector) == allowed
            assert self.readers(users, {}, selector | {"Effect": "Deny"}) == [one for one in users if one not in denied]


@pytest.fixture
def team(cloud, monkeypatch):
    for name, value in ISOLATED.items():
        monkeypatch.setenv(name, value)
    made = Team(cloud)
    yield made
    ok(cloud.admin.delete(f"{SSO}/providers/{made.idp.id}"))


def arn_of(user):
    return user.client("sts").get_caller_identity()["Arn"]


def test_a_shared_name_grants_nothing_to_a_namesake_and_still_denies_it(team):
    external, local, bob = users = team.external("1", "ann"), team.local("ann"), team.external("2", "bob")
    team.local("bob", make(team.cloud.admin, "project"))
    assert list(map(arn_of, users)) == [team.arn(external.id), team.arn("ann"), team.arn("bob")]
    team.assert_selects("ann", users, allowed=[local], denied=[external, local])
    team.assert_selects("bob", users, allowed=[bob], denied=[bob])
    team.assert_selects(external.id, users, allowed=[external], denied=[external])
    others = {"Condition": {"StringNotEquals": {"aws:username": "ann"}}}
    assert team.readers(users, others) == [bob]
    assert team.readers(users, {}, others | {"Effect": "Deny"}) == [local]
    assert team.readers(users, {"Condition": {"StringLike": {"aws:username": f"{bob.id[:4]}*"}}}) == []
    assert team.readers([*users, team.local("ann")], team.selectors("ann")[0]) == []


def test_a_new_name_at_the_provider_neither_escapes_a_deny_nor_gains_a_grant(team):
    ann = team.external("1", "ann")
    team.external("1", "anne")
    users = ann, successor, impostor = ann, team.external("2", "ann"), team.external("3", ann.id)
    assert list(map(arn_of, users)) == [team.arn("ann"), team.arn(successor.id), team.arn(impostor.id)]
    team.assert_selects("ann", users, allowed=[ann], denied=[ann, successor])
    team.assert_selects("anne", users, allowed=[], denied=[ann])
    assert team.readers(users, team.selectors(ann.id)[0]) == [ann]
