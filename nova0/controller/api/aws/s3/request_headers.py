"""Finds the headers among the parameters of a URL or a form, and refuses headers that ask for a missing feature."""

from __future__ import annotations

import re

from nova0.controller.errors import AwsError
from nova0.controller.s3 import errors
from nova0.controller.s3.settings import STORAGE_CLASSES

STORED = ("cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires")
_V4_PARAMETERS = {
    f"x-amz-{one}" for one in ("algorithm", "credential", "date", "expires", "signedheaders", "signature")
}
# The first key with which a header's name begins gives its possible values.
_RESTRICTED: dict[str, tuple[str, ...]] = {
    "x-amz-bucket-namespace": ("global",),
    "x-amz-bucket-object-lock-enabled": ("false",),
    "x-amz-confirm-remove-self-bucket-access": ("false",),
    "x-amz-copy-source-server-side-encryption": (),
    "x-amz-grant-": (),
    "x-amz-if-match-initiated-time": (),
    "x-amz-mfa": (),
    "x-amz-object-lock-legal-hold": ("OFF",),
    "x-amz-object-lock-": (),
    "x-amz-server-side-encryption-bucket-key-enabled": ("false", "true"),
    "x-amz-server-side-encryption-": (),
    "x-amz-storage-class": STORAGE_CLASSES,
    "x-amz-website-redirect-location": (),
    "x-amz-write-offset-bytes": (),
}


def among(parameters: dict[str, str]) -> dict[str, str]:
    """Return the parameters that stand for headers, in the form in which a header would have arrived."""
    found = {}
    for name, value in parameters.items():
        if is_header(name := name.lower()) and name not in _V4_PARAMETERS:
            if not value.isprintable() or not re.fullmatch("[a-z0-9!#$%&'*+.^_`|~-]+", name):
                raise AwsError("InvalidArgument", f"{name} contains a character that a header cannot have.")
            found[name] = value.encode().decode("latin-1")
    return found


def is_header(name: str) -> bool:
    return name.startswith("x-amz-") or name in (*STORED, "content-md5", "if-match", "if-none-match")


def check(headers: dict[str, str]) -> None:
    """Refuse unsupported values, and normalize the case of the others so that it cannot evade a policy."""
    for name, value in headers.items():
        allowed = next((values for prefix, values in _RESTRICTED.items() if name.startswith(prefix)), None)
        if allowed is not None and value:
            if not (known := [one for one in allowed if one.lower() == value.lower()]):
                raise errors.not_implemented(f"this value of the header {name}")
            headers[name] = known[0]
