"""Creates the database of an ephemeral cloud on a second CPU, while the first one imports the controller."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from gevent.threadpool import ThreadPool

from nova0.controller.db.backends.sqlite import SqliteConnection
from nova0.controller.db.migrations import runner


@contextmanager
def created_meanwhile(state_dir: Path) -> Iterator[None]:
    """Run the migrations on another thread during the block, and wait for them at its end."""

    def migrate() -> None:
        with closing(SqliteConnection(state_dir / "store.sqlite", write=True)) as connection:
            runner.run(connection)

    pool = ThreadPool(1)
    result = pool.spawn(migrate)
    yield
    result.get()
    pool.kill()
