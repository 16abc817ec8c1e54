"""Translates L7 policies into HAProxy rules, and quotes the text of tenants."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from nova0.host.balancers.driver import BalancerError
from nova0.objects.network.balancers import L7Rule, Listener

_METHODS = {"EQUAL_TO": "str", "STARTS_WITH": "beg", "ENDS_WITH": "end", "CONTAINS": "sub", "REGEX": "reg"}
_QUOTED = re.compile(r""""[^"]*"|'[^']*'""")
_EXTENSION = "path,field(-1,/),field(2,.,0),field(-1,.)"


def word(text: str) -> str:
    """Return text as one literal word of the configuration. The word must not be used as a log format."""
    return re.sub(rb"[^A-Za-z0-9/:._-]", lambda found: b"\\x%02x" % found[0][0], text.encode()).decode()


def fetch(name: str, argument: str | None) -> str:
    """Return a sample fetch with one literal argument, which HAProxy unquotes a second time."""
    escaped = re.sub(r"""["'\\]""", r"\\\g<0>", argument or "")
    return f'{name}(\\"{word(escaped)}\\")'


def render(listener: Listener, backend: Callable[[str | None], str]) -> Iterator[str]:
    """Yield the lines of a frontend. `backend` returns the name of a pool's backend.

    HAProxy orders actions by their kind, so a variable first records the matching policy with the lowest position.
    """
    actions = []
    for position, policy in enumerate(listener.policies):
        conditions = ["!{ var(txn.policy) -m found }"]
        for number, rule in enumerate(policy.rules):
            name = f"rule_{position}_{number}"
            yield from (f"acl {name} {test}" for test in _tests(rule))
            conditions.append("!" * rule.invert + name)
        yield f"http-request set-var(txn.policy) int({position}) if {' '.join(conditions)}"
        matched = f"if {{ var(txn.policy) -m int {position} }}"
        if policy.action == "REJECT":
            yield f"http-request deny {matched}"
        elif policy.action == "REDIRECT_TO_POOL":
            actions.append(f"use_backend {backend(policy.redirect_pool_id)} {matched}")
        else:  # Unlike `http-request redirect`, this keyword does not read its URL as a log format.
            is_url = policy.action == "REDIRECT_TO_URL"
            kind, url = ("location", policy.redirect_url) if is_url else ("prefix", policy.redirect_prefix)
            actions.append(f"redirect {kind} {word(url or '')} code {policy.redirect_http_code or 302} {matched}")
    yield from sorted(actions)  # HAProxy warns about a redirect that follows a use_backend.


def _tests(rule: L7Rule) -> list[str]:
    """Return the ACL expressions of a rule, of which one must match."""
    if rule.type == "SSL_CONN_HAS_CERT":
        return ["ssl_c_used"]
    if rule.type == "SSL_VERIFY_RESULT":
        if not rule.value.isdecimal():
            raise BalancerError("The value of an SSL_VERIFY_RESULT rule must be a number.")
        return [f"ssl_c_verify eq {int(rule.value)}"]
    patterns = " ".join(map(word, dict.fromkeys((rule.value, _unquoted(rule) or rule.value))))
    if rule.type == "FILE_TYPE" and rule.compare_type == "EQUAL_TO":
        return [f"path -m end -- {patterns}"]
    samples = {
        "HOST_NAME": ["req.hdr(host) -i", "req.hdr(host),regsub(:[0-9]+$,) -i"],
        "PATH": ["path"],
        "FILE_TYPE": ["path", _EXTENSION, f"{_EXTENSION},regsub(^,.)"],
        "HEADER": [fetch("req.fhdr", rule.key), fetch("req.hdr", rule.key)],  # These are the value and its list items.
        "COOKIE": [fetch("req.cook", rule.key)],
        "SSL_DN_FIELD": [fetch("ssl_c_s_dn", rule.key)],
    }
    return [f"{sample} -m {_METHODS[rule.compare_type]} -- {patterns}" for sample in samples[rule.type]]


def _unquoted(rule: L7Rule) -> str:
    """Return a rule's value as HAProxy reads it from Octavia, which does not escape quotes, or "" if it is unusable."""
    if rule.compare_type != "REGEX":
        return _QUOTED.sub(lambda found: found[0][1:-1], rule.value)
    try:
        return re.compile(rule.value[1:-1]).pattern if _QUOTED.fullmatch(rule.value) else ""
    except re.error:
        return ""
