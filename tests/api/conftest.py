"""A cloud to speak HTTP to: the real controller, its APIs on a free port, and no host before a test has one join."""

from gevent import monkey

monkey.patch_all()


import pytest  # noqa: E402
from compute_cloud import compute as compute  # noqa: E402 - a fixture
from served import PASSWORD, Clients, Cloud, client_env, served  # noqa: E402

from nova0.controller.identity.bootstrap import bootstrap  # noqa: E402
from tests import stores  # noqa: E402
from tests.stock_client import clients_bin  # noqa: E402


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory):
    """One cloud for the tests of a file: they name what they make, and don't count what others made."""
    place = tmp_path_factory.mktemp("cloud")
    store = stores.open_store(place / "store.sqlite")
    bootstrap(store, PASSWORD)
    store.close()
    with served(place / "store.sqlite", place) as made:
        yield made


@pytest.fixture(scope="module")
def clients(cloud: Cloud):
    """Clients logged in as demo."""
    return Clients(clients_bin(), client_env(cloud, "demo", "demo"))
