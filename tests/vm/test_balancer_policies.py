"""L7 policies in real HAProxy, and the proof that it reads any text of a tenant as a literal value."""

from __future__ import annotations

import re
import string

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from nova0.objects.network.balancers import L7Policy, L7Rule, Persistence
from tests.vm import test_balancers
from tests.vm.balancers import a_listener, a_monitor, a_pool
from tests.waiting import wait_until

pytestmark = pytest.mark.root
lb, site = test_balancers.lb, test_balancers.site
SYNTAX = [*string.punctuation, " ", "a", "${PATH}", "%[src]", "%ci", "-f ", "--", "\\x0a", "\\n", " || ", " if ", " }"]
TEXTS = st.lists(st.sampled_from(SYNTAX), min_size=1, max_size=12).map("".join).map(str.strip).filter(bool)
TOKENS = st.text("a!#$%&'*+.^_`|~-", min_size=1, max_size=12)


def rule(kind: str, comparison: str, value: str, key: str | None = None, invert: bool = False) -> L7Rule:
    return L7Rule(type=kind, compare_type=comparison, value=value, key=key, invert=invert)


def reject(*rules: L7Rule) -> L7Policy:
    return L7Policy(action="REJECT", rules=rules)


@pytest.mark.full
def test_each_rule_matches_what_it_names(lb):
    cases = [  # Each has a rule, a request that matches, and one that does not.
        (rule("HOST_NAME", "EQUAL_TO", "a.org"), ("/", {"Host": "A.org:81"}), ("/", {"Host": "aa.org"})),
        (rule("PATH", "STARTS_WITH", "/api"), ("/api/x",), ("/x/api",)),
        (rule("PATH", "ENDS_WITH", "api", invert=True), ("/api/x",), ("/x/api?q",)),
        (rule("PATH", "REGEX", r"^/\d{2,3}$"), ("/123",), ("/1234",)),
        (rule("FILE_TYPE", "EQUAL_TO", "jpg"), ("/a.jpg?q",), ("/a.jpgs",)),
        (rule("FILE_TYPE", "EQUAL_TO", "min.js"), ("/a-min.js",), ("/a.js",)),
        (rule("FILE_TYPE", "REGEX", r".*\.min\.js"), ("/x.min.js",), ("/x.js",)),
        (rule("HEADER", "EQUAL_TO", '"a b"', "X-Q"), ("/", {"X-Q": "a b"}), ("/", {"X-Q": "a"})),
        (rule("HEADER", "EQUAL_TO", '"a b"', "X-Q"), ("/", {"X-Q": '"a b"'}), ("/", {"X-Q": "b"})),
        (rule("HEADER", "REGEX", '"^a b+"', "X-Q"), ("/", {"X-Q": "a bb"}), ("/", {"X-Q": "ba b"})),
        (rule("HEADER", "REGEX", '"+"', "X-Q"), ("/", {"X-Q": '""'}), ("/", {"X-Q": "a"})),
        (rule("PATH", "STARTS_WITH", "'/a'", "unused"), ("/ab",), ("/b",)),
        (rule("FILE_TYPE", "REGEX", "^jpe?g$"), ("/a.b.jpeg",), ("/a.jpg/jpg",)),
        (rule("FILE_TYPE", "REGEX", r"\.png$"), ("/a.png",), ("/png",)),
        (rule("HEADER", "EQUAL_TO", "b", "X-A"), ("/", {"x-a": "a, b"}), ("/", {"x-b": "b"})),
        (rule("COOKIE", "CONTAINS", "b", "c"), ("/", {"Cookie": "x=1; c=abc"}), ("/", {"Cookie": "x=b; c=a"})),
    ]
    pool = a_pool(lb.a)
    lb.set(pool, *(a_listener(pool, port, policies=(reject(*[case[0]] * 50),)) for port, case in enumerate(cases, 1)))
    for port, (one, matching, other) in enumerate(cases, 1):
        assert (lb.get(*matching, port=port).status, lb.get(*other, port=port).status) == (403, 200), one


@pytest.mark.full
def test_the_first_matching_policy_wins(lb):
    default, other = a_pool(lb.a), a_pool(lb.b)
    x, y, z = (rule("PATH", "CONTAINS", letter) for letter in "xyz")
    policies = (
        L7Policy(action="REDIRECT_TO_POOL", rules=(x, y), redirect_pool_id=other.id),
        L7Policy(action="REDIRECT_PREFIX", rules=(z,), redirect_prefix="https://a.org/%ci", redirect_http_code=308),
        reject(x),
    )
    lb.set(default, other, a_listener(default, policies=policies))
    assert [lb.get(path).seen["name"] for path in ("/xyz", "/y")] == ["b", "a"]
    moved = lb.get("/xz?q")
    assert (moved.status, moved.headers["Location"], lb.get("/x").status) == (308, "https://a.org/%ci/xz?q", 403)


def verify_literal(lb, text: str, token: str) -> None:
    path = "/" + text.replace(" ", "")
    persistence = Persistence(type="APP_COOKIE", cookie_name=token)
    pool = a_pool(lb.a, monitor=a_monitor("HTTP", url_path=path, delay=3600), session_persistence=persistence)
    rules = (
        *(rule("HEADER", how, text, token) for how in ("EQUAL_TO", "STARTS_WITH", "ENDS_WITH", "CONTAINS")),
        rule("HEADER", "REGEX", re.escape(text), token),
        rule("COOKIE", "EQUAL_TO", "1", f"c{token}"),
        *(rule(kind, "EQUAL_TO", text, token, True) for kind in ("HOST_NAME", "PATH", "FILE_TYPE", "SSL_DN_FIELD")),
    )
    lb.a.requests.clear()
    lb.serve(pool, policies=(L7Policy(action="REDIRECT_TO_URL", rules=rules, redirect_url=f"http://h{path}"),))
    assert lb.get("/z", {token: text, "Cookie": f"c{token}=1"}).headers["Location"] == f"http://h{path}"
    assert lb.get("/z", {token: "z", "Cookie": f"c{token}=1"}).status == 200
    wait_until(lambda: f"GET {path} HTTP/1.0" in [one["line"] for one in lb.a.requests], lb.a.requests.copy, 20)


def test_configuration_syntax_in_a_tenants_text_is_literal(lb):
    verify_literal(lb, "-f " + "".join(SYNTAX), "-!#$%&'*+.^_`|~")


@pytest.mark.long
@settings(max_examples=200, deadline=None, database=None, suppress_health_check=list(HealthCheck))
@given(text=TEXTS, token=TOKENS)
@example(text="}", token="'")
@example(text="--", token="$a")
@example(text="'" * 240, token="'" * 254)
def test_any_text_of_a_tenant_is_literal(lb, text, token):
    verify_literal(lb, text, token)
