"""The fixtures that pytest finds wherever nova0 is installed. Nothing is started until a test asks for one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from nova0.testing.cloud import CloudError, EphemeralCloud


@pytest.fixture(scope="session")
def nova0_session_cloud() -> Iterator[EphemeralCloud]:
    """One ephemeral nova0 cloud for the whole run, as earlier tests left it."""
    with EphemeralCloud() as cloud:
        yield cloud


@pytest.fixture
def nova0_cloud(nova0_session_cloud: EphemeralCloud) -> EphemeralCloud:
    """An ephemeral nova0 cloud as it is after its start: an image, flavors, a network."""
    try:
        nova0_session_cloud.reset()
    except CloudError:  # an earlier test has ended it, or locked its administrator out
        nova0_session_cloud.stop()
        nova0_session_cloud.start()
    return nova0_session_cloud


@pytest.fixture
def nova0_boto3(nova0_cloud: EphemeralCloud) -> Any:
    """A boto3 session for the EC2 and S3 APIs of `nova0_cloud`."""
    return nova0_cloud.boto3_session()
