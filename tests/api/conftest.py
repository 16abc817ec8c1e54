"""A cloud to speak HTTP to: the real controller, its APIs on a free port, and no host before a test has one join."""

from gevent import monkey

monkey.patch_all()

import os  # noqa: E402
import shutil  # noqa: E402
from pathlib import Path  # noqa: E402

import pytest  # noqa: E402
from compute_cloud import compute as compute  # noqa: E402 - a fixture
from served import PASSWORD, Clients, Cloud, client_env, served  # noqa: E402

from nova0.controller.identity.bootstrap import bootstrap  # noqa: E402
from tests import stores  # noqa: E402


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
    """Clients logged in as demo. NOVA0_TEST_CLIENTS names their bin folder; else `openstack` on PATH."""
    folder = os.environ.get("NOVA0_TEST_CLIENTS") or os.path.dirname(shutil.which("openstack") or "")
    if not folder or not Path(folder, "openstack").exists():
        pytest.skip("no openstack client: set NOVA0_TEST_CLIENTS to the bin folder of an environment that has it")
    return Clients(Path(folder), client_env(cloud, "demo", "demo"))
