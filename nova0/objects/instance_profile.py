"""The settings of a server's EC2 metadata service, and the keys that the service gives to the guest."""

from __future__ import annotations

from typing import Annotated

import msgspec

from nova0.objects.fields import Instant, Line, Name, Word
from nova0.objects.network.topology import METADATA

ENDPOINT_URL = f"http://{METADATA}"  # A guest with an instance profile reaches the AWS APIs here.
MAX_HOPS = 64


class MetadataOptions(msgspec.Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """Only the EC2 API changes these settings. It also sets the region and the account."""

    is_enabled: bool = True
    requires_token: bool = False
    hop_limit: Annotated[int, msgspec.Meta(ge=1, le=MAX_HOPS)] = MAX_HOPS
    has_profile: bool = False
    region: Annotated[str, msgspec.Meta(pattern=r"\A[a-z0-9-]{0,40}\Z")] = ""
    account_id: Word = ""

    def environment(self) -> dict[str, str]:
        """Return the variables that point the AWS clients of an application container at this cloud."""
        variables = {"AWS_ENDPOINT_URL": ENDPOINT_URL, "AWS_REGION": self.region, "AWS_DEFAULT_REGION": self.region}
        return variables if self.has_profile else {}


class TemporaryKeys(msgspec.Struct, frozen=True, kw_only=True):
    """The current AWS keys of a server's role."""

    role_name: Name
    profile_id: Word
    profile_arn: Line
    access_key: Word
    secret_key: Name
    token: Word
    issued_at: Instant
    expires_at: Instant


def is_signed(authorization: str, query: str) -> bool:
    """Return whether a request to the metadata address claims to have AWS's signature version 4."""
    return authorization.startswith("AWS4-HMAC-SHA256") or "X-Amz-Algorithm=AWS4-HMAC-SHA256" in query.split("&")
