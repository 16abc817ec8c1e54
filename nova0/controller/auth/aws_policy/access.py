"""Applies the policies of a role and of a bucket to a request."""

from __future__ import annotations

import time
from typing import NamedTuple, Protocol

from nova0.controller.auth.aws_policy import document, user_names
from nova0.controller.auth.aws_policy.conditions import Keys
from nova0.controller.auth.aws_policy.document import EVERYONE, Policy
from nova0.controller.auth.aws_policy.requester import MAX_VALUE_CHARS, Requester, RoleSession, account_id
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.formats.times import timestamp

MAX_VALUES = 50


class Sender(Protocol):
    context: RequestContext
    aws: Requester


class Decision(NamedTuple):
    """`denied` is final. `granted` allows a request that the caller's roles in the project would not allow."""

    denied: bool = False
    granted: bool = False


def decide(
    caller: Sender,
    action: str,
    resource: str,
    *,
    project_id: str,
    keys: Keys | None = None,
    policy: Policy | None = None,
) -> Decision:
    """Decide on an action for a resource that a project owns.

    `policy` is the resource's own policy, if it has one. In that case, call the function inside a transaction.
    """
    context, session = caller.context, caller.aws.session
    if session is None and policy is None:
        return Decision()
    moment = int(time.time())
    known: dict[str, list[str]] = {}
    common = {"aws:currenttime": timestamp(moment), "aws:epochtime": str(moment)}
    for name, value in {
        **common,
        "aws:resourceaccount": account_id(project_id),
        **caller.aws.keys(),
        **(keys or {}),
    }.items():
        known.setdefault(name.lower(), []).extend([value] if isinstance(value, str) else value)
    for name, values in {**known, "the resource": [resource]}.items():
        if len(values) > MAX_VALUES or sum(map(len, values)) > MAX_VALUE_CHARS:
            raise AwsError(
                "InvalidArgument",
                f"A policy applies, so {name} can have at most {MAX_VALUES} values and {MAX_VALUE_CHARS} characters.",
            )

    def of_resource(user: RequestContext, role: RoleSession | None) -> Decision:
        if policy is None:
            return Decision()
        names, own_keys = _principal(user, role)
        named = user_names.of(user) if user.project_id and not role and policy.has_user_names else None
        applying = [one for one in policy.statements if one.applies(action, resource, {**known, **own_keys}, named)]
        account = {account_id(user.project_id)} if user.project_id else set()
        denied_names = names | account | (named.principals(allows=False) if named else set())
        if any(not one.allows and one.principals & denied_names for one in applying):
            return Decision(denied=True)
        if named:
            names |= named.principals(allows=True)
        # A grant to a whole account does not turn its readers into writers.
        if ("reader" if action.startswith(("s3:Get", "s3:List")) else "member") in user.roles:
            names |= account
        return Decision(granted=any(one.allows and one.principals & names for one in applying))

    if session is None:
        return of_resource(context, None)
    role_keys: Keys = {**known, **_principal(context, session)[1]}
    statements = (one for text in session.policies for one in document.parse(text).statements)
    is_allowed = {one.allows for one in statements if one.applies(action, resource, role_keys)} == {True}
    decisions = [of_resource(context, session), *(of_resource(user, None) for user in session.sponsors)]
    return Decision(denied=project_id != context.project_id or not is_allowed or any(one.denied for one in decisions))


def require(caller: Sender, action: str, resource: str = "*") -> None:
    """Raise ApiError with status 403 if the caller is an instance whose role does not allow the action."""
    if (session := caller.aws.session) and decide(
        caller, action, resource, project_id=caller.context.project_id
    ).denied:
        raise ApiError(403, f"The policies of {session.role_arn} do not allow {action}.")


def _principal(user: RequestContext, role: RoleSession | None) -> tuple[set[str], dict[str, str]]:
    """Return the names by which a Principal element selects a caller, and the caller's condition keys."""
    if not user.project_id:
        keys = {"aws:principaltype": "Anonymous", "aws:principalaccount": "anonymous", "aws:userid": "anonymous"}
        return {EVERYONE}, keys
    keys = {"aws:principalaccount": account_id(user.project_id)}
    keys |= dict.fromkeys(("aws:principalisawsservice", "aws:viaawsservice"), "false")
    if role:
        keys |= {"aws:principaltype": "AssumedRole", "aws:principalarn": role.role_arn, "aws:userid": role.user_id}
        return {EVERYONE, role.role_arn, role.arn}, keys
    # These two values only show that the keys exist. `user_names` decides which names select a user.
    keys |= dict.fromkeys(("aws:principalarn", "aws:username"), user.user_id)
    return {EVERYONE}, keys | {"aws:principaltype": "User", "aws:userid": user.user_id}
