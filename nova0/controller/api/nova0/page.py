"""The files that browsers get: the page (docs/reference/web-ui.md), and the one that shows a server's screen alone."""

from __future__ import annotations

import base64
import gzip
import hashlib
import re
from functools import cache
from pathlib import Path

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.errors import NotFound
from nova0.system.threads import offload

FILES = Path(__file__).parents[3] / "webui"
INDEX = "page/index.html"
_TYPES = {
    ".html": "text/html",
    ".js": "text/javascript",
    ".mjs": "text/javascript",
    ".css": "text/css",
    ".json": "application/json",
    ".svg": "image/svg+xml",
}
_POLICY = (
    "default-src 'none'; style-src 'self'; img-src 'self' data: blob:; connect-src 'self'; base-uri 'none'; "
    "form-action 'none'; require-trusted-types-for 'script'; trusted-types 'none'; script-src 'self'"
)
_GUARDS = {
    "Referrer-Policy": "no-referrer",  # a console's address holds its token
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-cache",
    "Vary": "Accept, Accept-Encoding",
}

declare(
    [
        cfg.BoolOpt(
            "web_ui",
            default=True,
            deprecated_opts=[cfg.DeprecatedOpt("page", group="api")],
            help="Serve the web UI at /. See docs/reference/web-ui.md. The former name, page, also works.",
        )
    ],
    group="api",
)


@route("GET", "/page/<name:path>", needs="public", gives="*/*", also=(304,), returns={200: object, 304: None})
def of_page(request: Request, name: str) -> Answer:
    """What the page loads."""
    if not CONF.api.web_ui or f"page/{name}" == INDEX:
        raise NotFound("The resource could not be found.")
    return _file(request, f"page/{name}", {"Content-Security-Policy": _POLICY})


@route("GET", "/console/<name:path>", needs="public", gives="*/*", also=(304,), returns={200: object, 304: None})
def of_console(request: Request, name: str) -> Answer:
    """vnc.html, and what it loads. Horizon shows it in a frame."""
    return _file(request, f"console/{name}", {"Content-Security-Policy": _POLICY})


def is_wanted(request: Request) -> bool:
    """Whether a browser asks. Clients that name no type, or JSON among others, are after the API's versions."""
    accepted = request.header("Accept") or ""
    return CONF.api.web_ui and accepted.startswith("text/html") and "json" not in accepted


def index(request: Request) -> Answer:
    """The page itself, which no other site may frame or keep a hold on."""
    policy = f"{_POLICY} {_inline_scripts()}; frame-ancestors 'none'"
    return _file(request, INDEX, {"Content-Security-Policy": policy, "Cross-Origin-Opener-Policy": "same-origin"})


def _file(request: Request, name: str, more: dict[str, str]) -> Answer:
    if name not in _names():
        raise NotFound("The resource could not be found.")
    is_packed = bool(re.search(r"\bgzip\b(?! *; *q=0(?:\.0*)? *(?:,|\Z))", request.header("Accept-Encoding") or ""))
    content, tag = _content(name, is_packed)
    kind = _TYPES.get(Path(name).suffix, "text/plain")
    headers = _GUARDS | more | {"ETag": tag, "Content-Type": f"{kind}; charset=utf-8"}
    if request.header("If-None-Match") == tag:
        return Answer(None, 304, headers)
    return Answer(content, headers=headers | ({"Content-Encoding": "gzip"} if is_packed else {}))


@cache
def _names() -> frozenset[str]:
    return frozenset(str(path.relative_to(FILES)) for path in FILES.rglob("*") if path.is_file())


@cache
def _content(name: str, is_packed: bool) -> tuple[bytes, str]:
    content = (FILES / name).read_bytes()
    if is_packed:
        content = offload(lambda: gzip.compress(content, mtime=0))
    return content, f'"{hashlib.sha256(content).hexdigest()[:32]}"'


@cache
def _inline_scripts() -> str:
    """Their hashes, as a policy names them. There is one, the import map: browsers load none from a file."""
    scripts = re.findall(rb'<script type="importmap">(.*?)</script>', _content(INDEX, False)[0])
    return " ".join(f"'sha256-{base64.b64encode(hashlib.sha256(one).digest()).decode()}'" for one in scripts)
