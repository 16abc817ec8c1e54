"""The leader's lease, and the epoch that every commit checks."""

from contextlib import closing

import pytest

from nova0.controller.db.backends.postgresql import PostgresqlStore
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.failover.registry import Registry
from tests import stores

pytestmark = pytest.mark.once


def test_a_lease_has_one_holder_and_a_replaced_leader_cannot_commit(tmp_path):
    url = stores.location(tmp_path / "store", "postgresql")
    with closing(Registry(url, 60)) as registry:
        registry.create()
        assert registry.acquire("lab1", 0, 600) == 1
        assert registry.acquire("lab2", 0, 600) == 0
        with closing(PostgresqlStore(url, 2, 2.0, epoch=1)) as store:
            store.write(lambda: FactRow.put(name="written", value="before"))
            assert registry.renew(1, 0)
            assert registry.acquire("lab2", 6, 600) == 7  # A member has seen epoch 6 with another database.
            assert not registry.renew(1, 600)
            with pytest.raises(StoreUnavailable, match="another controller has become the leader"):
                store.write(lambda: FactRow.put(name="written", value="after"))
        assert registry.acquire("lab2", 0, 600) == 8  # The restarted holder does not wait for its own lease.
    assert stores.sql(url, "SELECT value FROM fact WHERE name = 'written'") == [('"before"',)]
