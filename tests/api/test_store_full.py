"""A store that takes nothing: who asked is told what is wrong and what helps, and nothing was changed."""

from __future__ import annotations

import pytest

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import StoreDamaged, StoreUnavailable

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
