"""Parses policy documents, and refuses every element that would not be enforced."""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Any, NamedTuple

from nova0.controller.auth.aws_policy import conditions
from nova0.controller.auth.aws_policy.conditions import Condition, Keys
from nova0.controller.auth.aws_policy.conditions import PolicyError as PolicyError
from nova0.controller.auth.aws_policy.user_names import UserNames

MAX_BYTES = 20 << 10
EVERYONE = "*"
EC2_SERVICE = "ec2.amazonaws.com"
_COMMON = {"Sid", "Effect", "Action", "NotAction", "Resource", "NotResource", "Condition"}
_SERVED_PREFIXES = ("*", "ec2:", "iam:", "s3:", "sts:")
_SERVED_SSM_ACTIONS = ("ssm:getparameter", "ssm:getparameters")
_PRINCIPALS = {
    "AWS": r"\*|[0-9]{12}|arn:aws:iam::[0-9]{12}:(root|(user|role)/[^*?]+)|arn:aws:sts::[0-9]{12}:assumed-role/[^*?]+",
    "Service": r"[a-z0-9.-]+\.amazonaws\.com",
}


class Patterns(NamedTuple):
    """The values of Action or Resource, or of their negations."""

    compiled: list[re.Pattern[str]]
    is_negated: bool

    def match(self, text: str) -> bool:
        return any(one.match(text) for one in self.compiled) != self.is_negated


@dataclass(frozen=True)
class Statement:
    allows: bool
    principals: frozenset[str]  # An account is represented by its ID.
    actions: Patterns
    resources: Patterns
    conditions: list[Condition]

    def applies(self, action: str, resource: str, keys: Keys, user: UserNames | None = None) -> bool:
        """Return whether the statement covers a request, apart from its principal. The keys must be in lowercase."""
        is_covered = self.actions.match(action.lower()) and self.resources.match(resource)
        return is_covered and all(
            user.meets(one, allows=self.allows) if user and one.tests_name else one.is_met(keys)
            for one in self.conditions
        )


@dataclass(frozen=True)
class Policy:
    statements: list[Statement]

    @property
    def is_public(self) -> bool:
        """Return whether the policy grants something to callers that it does not identify."""
        return any(
            one.allows and EVERYONE in one.principals and not any(each.limits_callers for each in one.conditions)
            for one in self.statements
        )

    @cached_property
    def has_user_names(self) -> bool:
        """Return whether a decision can depend on the name of a user."""
        return any(
            any(":user/" in name for name in one.principals) or any(each.tests_name for each in one.conditions)
            for one in self.statements
        )


@lru_cache(maxsize=128)
def parse(text: str, *, bucket: str = "") -> Policy:
    """Parse the policy of a bucket or, without `bucket`, of a role. Raise PolicyError if it cannot be enforced."""
    statements = []
    for one in _statements(text, _COMMON | {"Principal"} if bucket else _COMMON):
        if bucket or _can_apply(one):
            statements.append(_statement(one, bucket))
        else:
            _check_syntax(one)
    return Policy(statements)


def trusts_instances(text: str) -> bool:
    """Return whether a trust policy lets EC2 assume its role. Raise PolicyError if it is not meant for EC2.

    It can name further services, which nova0 lacks and which therefore never assume the role.
    """
    effects, principals = set(), set[str]()
    for one in _statements(text, {"Sid", "Effect", "Action", "Principal"}):
        principals |= (named := _principals(one))
        if _actions(one, "sts:").match("sts:assumerole") and EC2_SERVICE in named:
            effects.add(one["Effect"])
    if EC2_SERVICE not in principals or not all(re.fullmatch(_PRINCIPALS["Service"], one) for one in principals):
        raise PolicyError(f"Only instances can assume a role, so the principal must be the service {EC2_SERVICE}.")
    return effects == {"Allow"}


def _statements(text: str, elements: Collection[str]) -> list[dict[str, Any]]:
    if len(text.encode(errors="replace")) > MAX_BYTES:
        raise PolicyError(f"A policy can have at most {MAX_BYTES} bytes.")
    if text.startswith("\ufeff"):
        raise PolicyError("The policy begins with a byte order mark. Save it as UTF-8 without one.")
    try:
        loaded = json.loads(text, object_pairs_hook=_unique, parse_int=str, parse_float=str, parse_constant=str)
    except json.JSONDecodeError as error:
        raise PolicyError(f"The policy is not valid JSON: {error}.") from None
    except RecursionError:
        raise PolicyError("The policy is nested too deeply.") from None
    document = _object(loaded, "policy", {"Version", "Id", "Statement"})
    if document.get("Version", "2008-10-17") not in ("2008-10-17", "2012-10-17"):
        raise PolicyError("The policy's Version must be 2012-10-17 or 2008-10-17.")
    found = document.get("Statement") or None
    statements = [_object(one, "Statement", elements) for one in (found if isinstance(found, list) else [found])]
    if any(one.get("Effect") not in ("Allow", "Deny") for one in statements):
        raise PolicyError("The Effect of each statement must be Allow or Deny.")
    return statements


def _can_apply(statement: dict[str, Any]) -> bool:
    """Return whether a role's statement can cover a request that nova0 serves."""
    actions, (names, is_negated) = _actions(statement, ""), _either(statement, "Action")
    is_served = any(name.lower().startswith(_SERVED_PREFIXES) for name in names)
    return is_negated or is_served or any(map(actions.match, _SERVED_SSM_ACTIONS))


def _check_syntax(statement: dict[str, Any]) -> None:
    """Validate a statement that never applies. It can have any ARN, condition key and policy variable."""
    for resource in _either(statement, "Resource", allows_variables=True)[0]:
        if resource != "*" and not resource.startswith("arn:"):
            raise PolicyError(f'The resource {resource} must be "*" or an ARN.')
    for operator, keys in _object(statement.get("Condition", {}), "Condition").items():
        conditions.parse_operator(operator)
        for key, values in _object(keys, operator).items():
            _texts(values, key, allows_variables=True)


def _statement(given: dict[str, Any], bucket: str) -> Statement:
    resources, is_negated = _either(given, "Resource")
    for resource in resources:
        _check_resource(resource, bucket)
    tests = [
        conditions.parse(operator, key, _texts(values, key))
        for operator, keys in _object(given.get("Condition", {}), "Condition").items()
        for key, values in _object(keys, operator).items()
    ]
    allows, actions = given["Effect"] == "Allow", _actions(given, "s3:" if bucket else "")
    for name in _texts(given["Action"], "Action") if allows and not actions.is_negated else ():
        if name.lower().startswith(("iam:", "sts:assume")):
            raise PolicyError(f"nova0 does not support granting {name}: an instance cannot manage or pass roles.")
    principals = _principals(given) if bucket else frozenset()
    return Statement(allows, principals, actions, Patterns(list(map(conditions.pattern, resources)), is_negated), tests)


def _actions(statement: dict[str, Any], prefix: str) -> Patterns:
    names, is_negated = _either(statement, "Action")
    for name in names:
        if name != "*" and not re.fullmatch(f"(?i)(?={prefix})[a-z0-9-]+:[a-z0-9*?]+", name):
            raise PolicyError(f"The action {name} is invalid in this policy.")
    return Patterns([conditions.pattern(name.lower()) for name in names], is_negated)


def _check_resource(resource: str, bucket: str) -> None:
    if resource == "*":
        return
    if not (arn := re.fullmatch(r"(?s)arn:(?:aws|\*):([a-z0-9-]+):[^:]*:[^:]*:(.+)", resource)):
        raise PolicyError(f'The resource {resource} must be "*" or an ARN that names its service.')
    if bucket and not conditions.pattern(resource.partition("/")[0]).match(f"arn:aws:s3:::{bucket}"):
        raise PolicyError(f"The resource {resource} is not in the bucket {bucket}.")
    if arn[1] == "ec2":
        raise PolicyError(f'nova0 does not support the resource {resource}: EC2 actions need the resource "*".')


def _principals(statement: dict[str, Any]) -> frozenset[str]:
    given, found = statement.get("Principal") or None, set()
    for kind, names in _object({"AWS": given} if given == EVERYONE else given, "Principal", _PRINCIPALS).items():
        for name in _texts(names, "Principal"):
            if not re.fullmatch(_PRINCIPALS[kind], name):
                raise PolicyError(f"The principal {name} is invalid.")
            found.add(re.sub(r"^arn:aws:iam::([0-9]+):root\Z", r"\1", name))
    return frozenset(found)


def _either(statement: dict[str, Any], name: str, *, allows_variables: bool = False) -> tuple[list[str], bool]:
    """Return the values of an element or of its negation, and whether it is the negation."""
    if (is_negated := f"Not{name}" in statement) == (name in statement):
        raise PolicyError(f"Each statement needs either {name} or Not{name}.")
    return _texts(statement[f"Not{name}" if is_negated else name], name, allows_variables=allows_variables), is_negated


def _texts(value: Any, name: str, *, allows_variables: bool = False) -> list[str]:
    values = value if isinstance(value, list) else [value]
    if not values or not all(isinstance(one, str | bool) for one in values):
        raise PolicyError(f"{name} must be a string or a list of at least one string.")
    texts = [one if isinstance(one, str) else json.dumps(one) for one in values]
    if not allows_variables and any("${" in one for one in texts):
        raise PolicyError(f"nova0 does not support policy variables, which {name} contains.")
    return texts


def _object(value: Any, name: str, members: Collection[str] | None = None) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise PolicyError(f"The {name} is missing or is not a JSON object.")
    for member in value:
        if members is not None and member not in members:
            raise PolicyError(f"nova0 does not support the element {member} in this {name}.")
    return value


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Refuse a repeated member, because the later one would silently replace a restriction."""
    found: dict[str, Any] = {}
    for name, value in pairs:
        if name in found:
            raise PolicyError(f"The element {name} appears twice in one object.")
        found[name] = value
    return found
