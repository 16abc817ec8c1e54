"""Serves /os-volumes_boot, which is an alias of /servers up to microversion 2.102."""

from __future__ import annotations

import re
from typing import Any

from nova0.controller.api.microversion import MINIMUM, Version
from nova0.controller.api.service import Service

_ALIAS = re.compile(r"/os-volumes_boot((?:/[^/]+(?:/action)?)?)")
_LAST_WITH_ALIAS = Version(2, 102)


class ComputeService(Service):
    """Rewrites the path before routing, so that the policy and the forwarding to cells also apply to the alias."""

    def _negotiate(self, environ: dict[str, Any], headers: list[tuple[str, str]]) -> None:
        super()._negotiate(environ, headers)
        alias = _ALIAS.fullmatch(environ["PATH_INFO"])
        if not alias or (environ["REQUEST_METHOD"], alias[0]) in self.variants:  # Creation has its own policy name.
            return
        if environ.get("nova0.version", MINIMUM) <= _LAST_WITH_ALIAS:
            environ["PATH_INFO"] = "/servers" + alias[1]
