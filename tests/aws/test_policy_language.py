"""The parser and the evaluation of AWS policies."""

import pytest

from nova0.controller.auth.aws_policy import access, conditions, document, user_names
from nova0.controller.auth.aws_policy.requester import Requester, RoleSession, account_id, user_arn
from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.errors import AwsError
from tests.aws.clouds import policy

pytestmark = [pytest.mark.quick, pytest.mark.once]
GET = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*"}
VIA_SERVICE = {"Resource": "*", "Condition": {"StringEquals": {"kms:ViaService": "s3.us-east-1.amazonaws.com"}}}
READER = RequestContext(request_id="", user_id="u", user_name="reader", project_id="p", roles=frozenset({"reader"}))


def decide(role=(), bucket=(), action="s3:GetObject", owner="p", keys=None):
    session = RoleSession(
        server_id="s", arn="a", role_arn="r", user_id="i", policies=[policy(*role)], sponsors=[READER]
    )
    caller = Caller(context=READER, services=None, aws=Requester(session=session if role else None))
    parsed = document.parse(policy(*bucket), bucket="b") if bucket else None
    return access.decide(caller, action, "arn:aws:s3:::b/[k]", project_id=owner, policy=parsed, keys=keys)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (policy(GET | {"Principal": "*"}), "element Principal"),
        (policy(GET | {"NotPrincipal": "*"}), "element NotPrincipal"),
        (policy(GET | {"NotAction": "s3:*"}), "either Action or NotAction"),
        (policy(GET | {"Effect": "deny"}), "Allow or Deny"),
        (policy(GET | {"Action": []}), "at least one"),
        (policy(GET | {"Action": "iam:PassRole"}), "iam:PassRole"),
        (policy(GET | {"Resource": "arn:aws:s3:::b/${aws:username}"}), "variables"),
        (policy(GET | {"Resource": "arn:aws:ec2:*:*:instance/*"}), "EC2 actions need"),
        (policy(GET | {"Resource": "arn:aws:*:*:*:*"}), "names its service"),
        (policy(GET | {"Condition": {"Bool": {"aws:MultiFactorAuthPresent": True}}}), "key aws:MultiFactor"),
        (policy(GET | {"Condition": {"BinaryEquals": {"aws:Referer": "a"}}}), "operator BinaryEquals"),
        (policy(GET | {"Condition": {"IpAddress": {"aws:SourceIp": "a"}}}), "invalid for the operator"),
        (policy(GET).replace('"Effect"', '"Effect": "Deny", "Effect"'), "appears twice"),
        *(
            (policy(VIA_SERVICE | {"Effect": "Deny", "Action": ["kms:Decrypt", served]}), "key kms:ViaService")
            for served in ("*", "S3:Get*", "ec2:RunInstances", "ssm:*Parameters")
        ),
        (policy(VIA_SERVICE | {"NotAction": "ssm:*"}), "key kms:ViaService"),
        (policy(VIA_SERVICE | {"Action": "kms:*"}).replace("Equals", "Equal"), "operator StringEqual"),
        (policy({"Action": "kms:*", "Resource": "key"}), "or an ARN"),
        (policy(), "Statement is missing"),
        ("\ufeff" + policy(GET), "byte order mark"),
        (policy(GET) + " " * document.MAX_BYTES, "at most"),
        ("[" * 20_000, "nested|not valid JSON"),
    ],
    ids=lambda value: value[-20:],
)
def test_a_policy_that_would_not_be_enforced_is_refused(text, message):
    with pytest.raises(document.PolicyError, match=message):
        document.parse(text)


@pytest.mark.parametrize(
    ("operator", "wanted", "passing", "failing"),
    [
        ("StringEquals", ["a", "b"], ["a", "b"], ["A", None]),
        ("StringNotEquals", ["a", "b"], ["c", None], ["b"]),
        ("StringNotEqualsIgnoreCase", ["a"], ["b"], ["A"]),
        ("StringLikeIfExists", ["a?*[x]"], ["ab\n[x]", None], ["abx", "a[x]"]),
        ("StringLike", ["*a" * 500 + "b"], ["a" * 500 + "b"], ["a" * 1000]),
        ("NumericLessThanEquals", ["10"], ["9", "10"], ["11", "x", None]),
        ("DateGreaterThan", ["2020-01-01T00:00:00Z"], ["2020-01-02", "1577836801"], ["1577836800"]),
        ("Bool", ["False"], ["false"], ["true", None]),
        ("NotIpAddress", ["192.0.2.0/24"], ["192.0.3.1", "::1", None], ["192.0.2.9"]),
        ("Null", ["true"], [None], [""]),
        ("ForAllValues:StringEquals", ["a", "b"], [["a", "b"], None], [["a", "c"]]),
        ("ForAnyValue:StringNotEquals", ["a"], [["a", "c"]], [["a"], None]),
    ],
)
def test_condition_operators(operator, wanted, passing, failing):
    condition = conditions.parse(operator, "AWS:Referer", wanted)
    assert [
        one for one in passing + failing if condition.is_met({} if one is None else {"aws:referer": one})
    ] == passing


def test_a_role_needs_its_own_allow_and_no_deny_for_itself_or_its_sponsors(monkeypatch):
    monkeypatch.setattr(user_names, "of", lambda _: user_names.UserNames("p", "u", ("reader",), ("reader",)))
    deny, public = GET | {"Effect": "Deny"}, GET | {"Principal": "*"}
    assert not decide([GET]).denied and not decide([{"NotAction": "S3:put*", "NotResource": "arn:aws:s3:::c"}]).denied
    assert decide([GET, deny]).denied and decide([GET | {"Action": "s3:PutObject"}], [public]).denied
    assert decide([GET], [public], owner="other").denied
    assert decide([GET], [deny | {"Principal": {"AWS": user_arn("p", "reader")}}]).denied


def test_statements_for_absent_services_are_accepted_and_grant_nothing():
    absent = [
        VIA_SERVICE | {"Action": "kms:Decrypt"},
        {"Action": "ssm:StartSession", "Resource": ["arn:aws:ec2:*:*:instance/*", "arn:aws:ssm:*:*:${aws:userid}"]},
    ]
    assert decide(absent).denied and not decide([*absent, GET]).denied


def test_a_trust_policy_can_name_absent_services_beside_ec2():
    ec2, ssm = ({"Action": "sts:*", "Principal": {"Service": f"{one}.amazonaws.com"}} for one in ("ec2", "ssm"))
    assert document.trusts_instances(policy(ec2, ssm))
    assert not document.trusts_instances(policy(ec2 | {"Action": "sts:TagSession"}, ssm))
    with pytest.raises(document.PolicyError, match="Only instances"):
        document.trusts_instances(policy(ec2, ssm | {"Effect": "Deny", "Principal": "*"}))


def test_a_grant_to_an_account_does_not_let_its_readers_write():
    grant = GET | {"Action": "s3:*", "Principal": {"AWS": f"arn:aws:iam::{account_id('p')}:root"}}
    assert decide(bucket=[grant], owner="other").granted
    assert not decide(bucket=[grant], owner="other", action="s3:PutObject").granted
    assert not decide(bucket=[grant | {"Principal": {"AWS": account_id("third")}}], owner="other").granted


@pytest.mark.parametrize(
    ("condition", "is_public"),
    [
        ({}, True),
        ({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}, False),
        ({"IpAddress": {"aws:SourceIp": "0.0.0.0/1"}}, True),
        ({"StringEquals": {"aws:PrincipalAccount": "123456789012"}}, False),
        ({"StringEquals": {"aws:PrincipalAccount": "anonymous"}}, True),
        ({"StringEqualsIfExists": {"aws:SourceAccount": "123456789012"}}, True),
        ({"StringLike": {"aws:PrincipalArn": "arn:*"}}, True),
        ({"StringEquals": {"aws:Referer": "a"}}, True),
    ],
)
def test_a_policy_is_public_unless_it_identifies_its_callers(condition, is_public):
    assert document.parse(policy(GET | {"Principal": "*", "Condition": condition}), bucket="b").is_public == is_public


@pytest.mark.parametrize("value", ["a" * 2049, ["a"] * 51], ids=["long", "many"])
def test_values_that_would_be_slow_to_match_are_refused(value):
    with pytest.raises(AwsError, match="at most"):
        decide([GET], keys={"s3:prefix": value})
