"""Points the default clients of a process at an ephemeral cloud, so that code under test cannot use a real account."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from nova0.testing.cloud import EphemeralCloud

_TEST_RUNNER_VARIABLES = ("OS_TEST", "OS_STD", "OS_LOG")  # openstacksdk ignores these too.
# Variables with these prefixes select an account or an endpoint. Applications have AWS_ variables of their own.
_AWS_SELECTORS = (
    "AWS_ACCESS_KEY",
    "AWS_ACCOUNT_ID",
    "AWS_BEARER_TOKEN_",
    "AWS_CONTAINER_",
    "AWS_CREDENTIAL_",
    "AWS_DEFAULT_PROFILE",
    "AWS_DEFAULTS_MODE",
    "AWS_ENDPOINT_URL",
    "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    "AWS_PROFILE",
    "AWS_ROLE_",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SECRET_KEY",
    "AWS_SECURITY_TOKEN",
    "AWS_SESSION_TOKEN",
    "AWS_USE_DUALSTACK_ENDPOINT",
    "AWS_USE_FIPS_ENDPOINT",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
)
_AWS_FILES = ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG")


@contextmanager
def openstack_redirected(cloud: EphemeralCloud) -> Iterator[None]:
    """Make `cloud` the only one that OpenStack clients find, unless the environment already selects it."""
    if _is_selected(cloud):
        yield
        return
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(prefix="nova0-clouds-") as directory:
        for name in list(os.environ):
            if name.startswith("OS_") and not name.startswith(_TEST_RUNNER_VARIABLES):
                patch.delenv(name)
        # openstacksdk uses the only entry of a file by default. OS_CLOUD would override a test's own OS_USERNAME.
        path = Path(directory) / "clouds.yaml"
        path.write_text(json.dumps({"clouds": {"nova0": cloud.settings()}}))
        patch.setenv("OS_CLIENT_CONFIG_FILE", str(path))
        patch.setenv("OS_CLIENT_SECURE_FILE", str(path))  # The user's secure.yaml would add its own entries.
        yield


def redirect_aws(cloud: EphemeralCloud, patch: pytest.MonkeyPatch) -> None:
    """Make new AWS clients use `cloud` until `patch` is undone. Keys that were set for this cloud are kept."""
    import boto3

    variables = cloud.aws_environment | dict.fromkeys(_AWS_FILES, os.devnull)
    keys = {name: os.environ.get(name, "") for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}
    if os.environ.get("AWS_ENDPOINT_URL") == variables["AWS_ENDPOINT_URL"] and all(keys.values()):
        variables |= keys
    for name in list(os.environ):
        if name.startswith(_AWS_SELECTORS):
            patch.delenv(name)
    for name, value in variables.items():
        patch.setenv(name, value)
    patch.setattr(boto3, "DEFAULT_SESSION", None)


def _is_selected(cloud: EphemeralCloud) -> bool:
    """Return whether the variables that take precedence in OpenStack clients already lead to `cloud`."""
    if "OS_AUTH_URL" in os.environ and not os.environ.get("OS_CLOUD"):
        return f"{os.environ['OS_AUTH_URL']}/".startswith(f"{cloud.url}/")
    with suppress(KeyError, OSError):
        return f"{cloud.url}/" in Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_text(errors="replace")
    return False
