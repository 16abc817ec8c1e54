"""A store that takes nothing: who asked is told what is wrong and what helps, and nothing was changed."""

from __future__ import annotations

import errno

import pytest

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import StoreDamaged, StoreUnavailable
from nova0.system import atomic_file

pytestmark = pytest.mark.once

GROUP = {"server_group": {"name": "g", "policies": ["affinity"]}}


def test_on_a_full_disk_it_is_507_and_nothing_was_changed(cloud):
    def pages(most):  # SQLite's own bound on the file: what it says at it is what it says on a full disk
        cloud.store.maintain(lambda: DATABASE.execute_sql(f"PRAGMA max_page_count = {most}").fetchall())

    large = {"name": "large", "note": "x" * 60_000}
    demo = cloud.demo
    pages(1)
    try:
        answer = demo.post("/image/v2/images", large)
    finally:
        pages(1 << 30)
    assert answer.status_code == 507 and "free space" in answer.text
    assert str(cloud.services.state_dir) not in answer.text
    assert demo.get("/image/v2/images").json()["images"] == []
    assert demo.post("/image/v2/images", large).status_code == 201


@pytest.mark.parametrize(
    "error, code",
    [
        (StoreUnavailable("another program holds its store locked", "end that program", full=False), 503),
        (StoreDamaged("/x/store.sqlite", "it was emptied"), 500),
    ],
    ids=["locked", "damaged"],
)
def test_another_trouble_of_the_store_is_not_called_a_full_disk(cloud, monkeypatch, error, code):
    def refuse(closure):
        raise error

    demo = cloud.demo
    monkeypatch.setattr(cloud.store, "write", refuse)
    answer = demo.post("/v2.1/os-server-groups", GROUP)
    assert answer.status_code == code and error.message in answer.text


def test_a_key_that_is_created_on_first_use_reports_the_full_disk(cloud, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    secret = "/key-manager/v1/secrets", {"payload": "text", "payload_content_type": "text/plain"}
    certificate = "/nova0/v1/certificates", {}
    with monkeypatch.context() as patch:
        patch.setattr(atomic_file, "create", full)
        assert [cloud.demo.post(*one).status_code for one in (secret, certificate)] == [507, 507]
    assert all(cloud.demo.post(*one).ok for one in (secret, certificate))
