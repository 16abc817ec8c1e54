"""What Block Storage does otherwise than the other APIs: microversions 3.0 to 3.71 and their headers.

Its files declare routes with the `route` of this module. MAXIMUM is a promise, as compute's is.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller.api import microversion, resource
from nova0.controller.api.microversion import Version
from nova0.controller.api.service import Service
from nova0.controller.errors import ApiError

MINIMUM = Version(3, 0)
MAXIMUM = Version(3, 71)
_NAMES = ("volume", "volumev3", "block-storage")  # gophercloud sends the type that it found in the catalog

route = partial(resource.route, since=str(MINIMUM), until="3.999")


class VolumeService(Service):
    def _negotiate(self, environ: dict[str, Any], headers: list[tuple[str, str]]) -> None:
        headers.append(("Vary", "OpenStack-API-Version"))
        environ["nova0.version"] = _asked(environ.get("HTTP_OPENSTACK_API_VERSION", ""))
        headers.append(("OpenStack-API-Version", f"volume {environ['nova0.version']}"))


def _asked(header: str) -> Version:
    """ApiError 400 malformed, 406 out of range."""
    ours = [words[1:] for part in header.lower().split(",") if (words := part.split()) and words[0] in _NAMES]
    text = " ".join(ours[-1]) if ours else str(MINIMUM)
    version = MAXIMUM if text == "latest" else microversion.parse(text)
    if not MINIMUM <= version <= MAXIMUM:
        raise ApiError(
            406, f"Version {version} is not supported by the API. Minimum is {MINIMUM} and maximum is {MAXIMUM}."
        )
    return version
