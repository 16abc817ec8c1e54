"""Points the default clients of a process at an ephemeral cloud, so that code under test cannot use a real account."""

from __future__ import annotations

import json
import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from nova0.deprecation import wants_release
from nova0.testing.cloud import EphemeralCloud

_TEST_RUNNER_VARIABLES = ("OS_TEST", "OS_STD", "OS_LOG")  # openstacksdk ignores these too.
# These variables select an account or an endpoint. API versions and the variables of applications stay.
_OPENSTACK_SELECTOR = re.compile(
    r"""OS_(
        CLOUD(_NAME)? | PROFILE | AUTH(_.*)? | USER_?(NAME|ID) | PASS(WORD|CODE) | (.*_)?TOKEN(_ID|_TYPE)?
      | (.*_)?(PROJECT|TENANT|DOMAIN)(_ID|_NAME)? | SYSTEM_SCOPE | TRUST_ID | APPLICATION_CREDENTIAL_.*
      | IDENTITY_PROVIDER | SERVICE_PROVIDER(_ENTITY_ID)? | PROTOCOL | OPENID_SCOPE | IDP_OTP_KEY | REDIRECT_URI
      | (AUTHORIZATION_)?CODE(_CHALLENGE_METHOD)? | (OAUTH2_)?CLIENT_(ID|SECRET) | (ACCESS|CONSUMER)_(KEY|SECRET)
      | CACERT | CERT | KEY
      | (.*_)?(URL|ENDPOINT|ENDPOINT_OVERRIDE|ENDPOINT_TYPE|INTERFACE|REGION|REGION_NAME|SERVICE_NAME|SERVICE_TYPE)
    )""",
    re.VERBOSE | re.IGNORECASE,
)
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
_OPENSTACK_FILES = ("OS_CLIENT_CONFIG_FILE", "OS_CLIENT_SECURE_FILE")
_AWS_FILES = ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG")


@contextmanager
def openstack_redirected(cloud: EphemeralCloud) -> Iterator[None]:
    """Make `cloud` the only one that OpenStack clients find, unless the environment already selects it."""
    if wants_release("0.2") or _is_selected(cloud):
        yield
        return
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(prefix="nova0-clouds-") as directory:
        names = {name for name in os.environ if name.startswith("OS_") and not name.startswith(_TEST_RUNNER_VARIABLES)}
        selectors = set(filter(_OPENSTACK_SELECTOR.fullmatch, names))
        for name in selectors:
            patch.delenv(name)
        if names - selectors - set(_OPENSTACK_FILES):
            # Any other variable makes openstacksdk take the login from the environment. It also reads lower-case
            # names, which the `openstack` command would not prefer to the entry that --os-cloud selects.
            settings = cloud.settings()
            for name, value in (settings.pop("auth") | settings).items():
                if f"OS_{name.upper()}" not in os.environ:
                    patch.setenv(f"OS_{name}", str(value))
        # openstacksdk uses the only entry of a file by default. OS_CLOUD would override a test's own OS_USERNAME.
        path = Path(directory) / "clouds.yaml"
        path.write_text(json.dumps({"clouds": {"nova0": cloud.settings()}}))
        for name in _OPENSTACK_FILES:  # The user's secure.yaml would add its own entries.
            patch.setenv(name, str(path))
        yield


def redirect_aws(cloud: EphemeralCloud, patch: pytest.MonkeyPatch) -> None:
    """Make new AWS clients use `cloud` until `patch` is undone. Keys that were set for this cloud are kept."""
    import boto3

    from nova0.testing import moto_routing

    if wants_release("0.2"):
        return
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
    moto_routing.install(cloud, patch, variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])


def _is_selected(cloud: EphemeralCloud) -> bool:
    """Return whether the variables that take precedence in OpenStack clients already lead to `cloud`."""
    if "OS_AUTH_URL" in os.environ and not os.environ.get("OS_CLOUD"):
        return f"{os.environ['OS_AUTH_URL']}/".startswith(f"{cloud.url}/")
    with suppress(KeyError, OSError):
        return f"{cloud.url}/" in Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_text(errors="replace")
    return False
