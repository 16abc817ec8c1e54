"""How long a token of the API is good, and what ends it before."""

from __future__ import annotations

import time
from types import SimpleNamespace

import pytest

from nova0.controller.auth import tokens
from nova0.controller.auth.tokens import Claims, TokenInvalid, Tokens
from nova0.controller.db.identity_tables import AssignmentRow, ProjectRow, UserRow
from nova0.controller.identity.bootstrap import bootstrap
from tests import stores

pytestmark = pytest.mark.quick


@pytest.fixture
def store(tmp_path):
    made = stores.open_store(tmp_path / "store.sqlite")
    bootstrap(made, "secret")
    yield made
    made.close()


@pytest.fixture
def issued(store, tmp_path):
    """(the tokens, the text of one that a user of a project has)."""
    made = Tokens(store, tmp_path)
    held = store.read(lambda: AssignmentRow.get(AssignmentRow.target_type == "project"))
    user = store.read(lambda: UserRow.get(UserRow.id == held.actor_id))
    now = time.time()
    claims = Claims(
        user_id=user.id, methods=["password"], scope="project", scope_id=held.target_id, issued_at=now,
        expires_at=now + 3600, audit_ids=["a"], series=user.token_series, ends=store.clock.now() + 3600,
    )  # fmt: skip
    text, _ = made.issue(claims)
    assert made.validate(text).project_id == held.target_id
    return made, text


@pytest.mark.parametrize("which", ["the day's", "the steady one"])
def test_a_token_ends_by_either_clock(store, issued, monkeypatch, which):
    made, text = issued
    made.forget()
    later = time.time() + 3601
    if which == "the day's":
        monkeypatch.setattr(tokens, "time", SimpleNamespace(time=lambda: later, monotonic=time.monotonic))
    else:
        ahead = store.clock.now() + 3601
        monkeypatch.setattr(store, "clock", SimpleNamespace(now=lambda: ahead, keep=store.clock.keep))
    with pytest.raises(TokenInvalid, match="expired"):
        made.validate(text)


@pytest.mark.parametrize("table", [UserRow, ProjectRow], ids=["user", "project"])
def test_who_is_disabled_is_out_at_once(store, issued, table):
    made, text = issued
    store.write(table.update(enabled=False).execute)
    made.forget()
    with pytest.raises(TokenInvalid, match="disabled"):
        made.validate(text)
