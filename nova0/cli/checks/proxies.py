"""Whether OpenStack clients would look for this machine's API behind an HTTP proxy."""

from __future__ import annotations

import os
from urllib.parse import urlsplit

from nova0.drivers.findings import WARNING, Finding, Look


def check(look: Look) -> list[Finding]:
    host = "127.0.0.1" if look.listen in ("0.0.0.0", "::") else look.listen  # noqa: S104 - compared
    shown = f"[{host}]" if ":" in host else host
    found = of(f"{'http' if host in ('127.0.0.1', '::1') else 'https'}://{shown}:{look.port}")
    return [found] if found else []


def of(api_url: str) -> Finding | None:
    """nova0's own commands go straight to it; others heed the environment."""
    if not any(name.lower().endswith("_proxy") for name in os.environ):
        return None
    from requests.utils import get_environ_proxies, select_proxy

    proxy = select_proxy(api_url, get_environ_proxies(api_url))
    if not proxy:
        return None
    host = urlsplit(api_url).hostname
    known = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
    remedy = f"export no_proxy={f'{known},' if known else ''}{host}"
    shown = urlsplit(proxy).netloc.rpartition("@")[2] or proxy
    return Finding("proxy", WARNING, f"OpenStack clients will use the proxy {shown} for {api_url}", remedy)
