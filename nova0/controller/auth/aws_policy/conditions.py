"""Parses and evaluates the Condition element of a statement."""

from __future__ import annotations

import fnmatch
import ipaddress
import math
import operator
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from nova0.controller.auth.aws_policy import s3_keys

Keys = Mapping[str, str | Sequence[str]]
GLOBAL_KEYS = frozenset(
    f"aws:{name}".lower()
    for names in (
        "CurrentTime EpochTime PrincipalAccount PrincipalArn PrincipalIsAWSService PrincipalType Referer",
        "ResourceAccount SecureTransport SourceIp UserAgent userid username ViaAWSService",
        "SourceAccount SourceArn",  # Only AWS's own services send these, so they are always absent.
    )
    for name in names.split()
)


class PolicyError(ValueError):
    """A policy is malformed, or has an element that nova0 does not enforce."""


def pattern(text: str) -> re.Pattern[str]:
    """Compile text in which `*` and `?` are wildcards. The result never backtracks exponentially."""
    return re.compile(fnmatch.translate(text.replace("[", "[[]")))


def _number(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(text)
    return number


def _seconds(text: str) -> float:
    if text.isdecimal():
        return _number(text)
    moment = datetime.fromisoformat(text)
    return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()


def _boolean(text: str) -> bool:
    return bool(("false", "true").index(text.lower()))


class _Operator(NamedTuple):
    """The conversions of a request's value and of a policy's value, and the comparison of their results."""

    actual: Callable[[str], Any]
    wanted: Callable[[str], Any]
    compare: Callable[[Any, Any], Any] = operator.eq


_ORDERS = {"Equals": operator.eq, "LessThan": operator.lt, "LessThanEquals": operator.le}
_ORDERS |= {"GreaterThan": operator.gt, "GreaterThanEquals": operator.ge}
_OPERATORS = {
    "StringEquals": _Operator(str, str),
    "StringEqualsIgnoreCase": _Operator(str.lower, str.lower),
    **dict.fromkeys(
        ("StringLike", "ArnLike", "ArnEquals"), _Operator(str, pattern, lambda actual, wanted: wanted.match(actual))
    ),
    **{f"Numeric{name}": _Operator(_number, _number, compare) for name, compare in _ORDERS.items()},
    **{f"Date{name}": _Operator(_seconds, _seconds, compare) for name, compare in _ORDERS.items()},
    **dict.fromkeys(("Bool", "Null"), _Operator(_boolean, _boolean)),
    "IpAddress": _Operator(
        ipaddress.ip_address, lambda text: ipaddress.ip_network(text, strict=False), lambda one, net: one in net
    ),
}
_NEGATED = re.compile("NotIpAddress|(String|Arn|Numeric|Date)Not(Equals|Like).*")
_IDENTIFYING_KEYS = ("aws:principalaccount", "aws:principalarn", "aws:sourceaccount", "aws:sourcearn", "aws:userid")


@dataclass(frozen=True, kw_only=True)
class Condition:
    """The test of one key. `name` is its operator without "Not", a quantifier or "IfExists"."""

    name: str
    key: str
    texts: list[str]
    values: list[Any]
    quantifier: str
    is_negated: bool
    if_exists: bool

    def is_met(self, keys: Keys) -> bool:
        found = keys.get(self.key, ())
        actual = [found] if isinstance(found, str) else found
        if self.name == "Null":
            return (not actual) in self.values
        if not actual and self.if_exists:
            return True
        needs_all = self.quantifier == "ForAllValues" or (self.is_negated and not self.quantifier)
        return (all if needs_all else any)(self.matches(one) != self.is_negated for one in actual)

    @property
    def limits_callers(self) -> bool:
        """Return whether only specific accounts or networks can meet the condition."""
        if self.is_negated or self.is_met({}) or self.is_met({self.key: "anonymous"}) or self.name == "Null":
            return False
        if (self.name, self.key) == ("IpAddress", "aws:sourceip"):
            return all(one.prefixlen >= one.max_prefixlen // 4 for one in self.values)
        has_wildcard = any("*" in one or "?" in one for one in self.texts)
        return self.key in _IDENTIFYING_KEYS and self.name.startswith(("String", "Arn")) and not has_wildcard

    @property
    def tests_name(self) -> bool:
        """Return whether the condition compares a key that contains the name of a user."""
        return self.key in ("aws:principalarn", "aws:username") and self.name != "Null"

    def matches(self, text: str) -> bool:
        """Return whether a request's value matches any of the policy's values, regardless of a negation."""
        convert, _, compare = _OPERATORS[self.name]
        try:
            actual = convert(text)
        except ValueError:
            return False
        return any(compare(actual, wanted) for wanted in self.values)


def parse_operator(written: str) -> tuple[str, str, bool]:
    """Return an operator's quantifier, its plain name, and whether it is negated. Raise PolicyError if unknown."""
    quantifier, _, name = written.removesuffix("IfExists").rpartition(":")
    if is_negated := bool(_NEGATED.fullmatch(name)):
        name = name.replace("Not", "", 1)
    if name not in _OPERATORS or quantifier not in ("", "ForAllValues", "ForAnyValue") or name == "Null" != written:
        raise PolicyError(f"nova0 does not support the condition operator {written}.")
    return quantifier, name, is_negated


def parse(written: str, key: str, texts: list[str]) -> Condition:
    """Return the condition for an operator as a policy writes it. Raise PolicyError if it cannot be enforced."""
    quantifier, name, is_negated = parse_operator(written)
    if "".join(key.lower().partition("/")[:2]) not in GLOBAL_KEYS | s3_keys.KEYS:
        raise PolicyError(f"nova0 does not support the condition key {key}.")
    try:
        values = [_OPERATORS[name].wanted(one) for one in texts]
    except ValueError:
        raise PolicyError(f"A value of {key} is invalid for the operator {written}.") from None
    return Condition(
        name=name,
        key=key.lower(),
        texts=texts,
        values=values,
        quantifier=quantifier,
        is_negated=is_negated,
        if_exists=written.endswith("IfExists"),
    )
