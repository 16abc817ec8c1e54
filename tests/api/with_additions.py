"""A cloud whose Network API also has the files of tests/additions/network, as if they lay in its folder.

In a process of its own, for what is imported once stays: `python with_additions.py FOLDER` prints the cloud's address
and ends when its input does.
"""

from gevent import monkey

monkey.patch_all()

import sys  # noqa: E402
from pathlib import Path  # noqa: E402

sys.path.append(str(Path(__file__).parents[2]))  # for tests.local_net

from gevent.socket import wait_read  # noqa: E402
from served import PASSWORD, served  # noqa: E402

from nova0.controller.api import network  # noqa: E402
from nova0.controller.db import migrations  # noqa: E402
from nova0.controller.identity.bootstrap import bootstrap  # noqa: E402
from tests import foreign_writes, stores  # noqa: E402

ADDITIONS = Path(__file__).parents[1] / "additions/network"


def add() -> None:
    network.__path__.append(str(ADDITIONS))
    migrations.__path__.append(str(ADDITIONS))
    foreign_writes.OWN_TABLES["api"].add("widget")  # The plug-in has its table and its routes in one file.


def main(folder: Path) -> None:
    add()
    store = stores.open_store(folder / "store.sqlite")
    bootstrap(store, PASSWORD)
    store.close()
    with served(folder / "store.sqlite", folder) as cloud:
        print(cloud.url, flush=True)
        wait_read(sys.stdin.fileno())


if __name__ == "__main__":
    main(Path(sys.argv[1]))
