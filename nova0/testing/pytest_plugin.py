"""The fixtures that pytest finds wherever nova0 is installed. Nothing is started until a test asks for one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from nova0.testing import redirection
from nova0.testing.cloud import AttachedCloud, CloudError, EphemeralCloud

_EXTERNAL_NETWORK = "nova0_external_network"
_cloud_options: dict[str, Any] = {}
_attached: list[AttachedCloud] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(_EXTERNAL_NETWORK, "give nova0's cloud an external network and a router", type="bool", default=None)
    parser.addoption("--nova0-url", metavar="URL", help="use the nova0 test cloud at this URL instead of starting one")


def pytest_configure(config: pytest.Config) -> None:
    _cloud_options["external_network"] = config.getini(_EXTERNAL_NETWORK)
    _attached.clear()
    if (url := config.getoption("--nova0-url")) is None:
        return
    if _cloud_options["external_network"] is not None:
        raise pytest.UsageError(f"--nova0-url: {_EXTERNAL_NETWORK} cannot change a cloud that is already running")
    if len(config.getoption("tx", None) or ()) > 1:
        raise pytest.UsageError("--nova0-url: parallel workers would reset the cloud during each other's tests")
    try:
        _attached.append(AttachedCloud(url))
    except ValueError as error:
        raise pytest.UsageError(f"--nova0-url: {error}") from None


@pytest.fixture(scope="session")
def nova0_session_cloud() -> Iterator[EphemeralCloud]:
    """One ephemeral nova0 cloud for the whole run, as earlier tests left it."""
    with _attached[0] if _attached else EphemeralCloud(**_cloud_options) as cloud:
        yield cloud


@pytest.fixture(autouse=True)
def _nova0_default_cloud(request: pytest.FixtureRequest) -> Iterator[None]:
    """Redirect OpenStack clients during each test that uses the session's cloud. Other tests are not affected."""
    if "nova0_session_cloud" not in request.fixturenames:
        yield
        return
    with redirection.openstack_redirected(request.getfixturevalue("nova0_session_cloud")):
        yield


@pytest.fixture
def nova0_cloud(nova0_session_cloud: EphemeralCloud) -> Iterator[EphemeralCloud]:
    """An ephemeral nova0 cloud in its initial state, which is also the default cloud of `openstack.connect()`."""
    try:
        nova0_session_cloud.reset()
    except CloudError:  # an earlier test has ended it, or locked its administrator out
        if _attached:  # It cannot be restarted from here.
            raise
        nova0_session_cloud.stop()
        nova0_session_cloud.start()
    with redirection.openstack_redirected(nova0_session_cloud):  # A restarted cloud has another address.
        yield nova0_session_cloud


@pytest.fixture
def nova0_boto3(nova0_cloud: EphemeralCloud, monkeypatch: pytest.MonkeyPatch) -> Any:
    """A boto3 session for the EC2 and S3 APIs of `nova0_cloud`. Other new AWS clients also use that cloud."""
    redirection.redirect_aws(nova0_cloud, monkeypatch)
    return nova0_cloud.boto3_session()
