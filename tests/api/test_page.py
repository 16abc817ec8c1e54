"""The page's files as they are served, and what must hold of their text. tests/ui has it in a browser."""

from __future__ import annotations

import base64
import hashlib
import json
import re

import pytest
import requests

from nova0.config import CONF
from nova0.controller.api.nova0.page import FILES

BROWSER = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}
PAGE = FILES / "page"
SCRIPTS = {path: path.read_text() for path in PAGE.rglob("*.js")}


def test_a_browser_gets_the_page_and_a_client_the_versions(cloud):
    assert "<title>nova0</title>" in requests.get(cloud.url, headers=BROWSER, timeout=10).text
    for accepted in (None, "*/*", "application/json", "text/html, application/json"):
        answer = requests.get(cloud.url, headers={"Accept": accepted}, timeout=10)
        assert "versions" in answer.json() and "Accept" in answer.headers["Vary"]


def test_its_policy_allows_nothing_inline_but_the_import_map(cloud):
    answer = requests.get(cloud.url, headers=BROWSER, timeout=10)
    policy = {name: sources for name, *sources in map(str.split, answer.headers["Content-Security-Policy"].split(";"))}
    [inline] = filter(None, re.findall(r"<(?:script|style)[^>]*>(.*?)</", answer.text, re.DOTALL))
    digest = base64.b64encode(hashlib.sha256(inline.encode()).digest()).decode()
    assert policy["script-src"] == ["'self'", f"'sha256-{digest}'"]
    assert policy["style-src"] == policy["connect-src"] == ["'self'"]
    assert {*policy["default-src"], *policy["frame-ancestors"], *policy["trusted-types"]} == {"'none'"}
    assert "Set-Cookie" not in answer.headers


def test_files_are_compressed_kept_and_only_its_own(cloud):
    def get(name: str, **headers: str) -> requests.Response:
        return requests.get(f"{cloud.url}/nova0/v1/page/{name}", headers=headers, timeout=10)

    packed, plain = get("main.js"), get("main.js", **{"Accept-Encoding": "gzip;q=0"})
    assert packed.headers["Content-Encoding"] == "gzip" and "Content-Encoding" not in plain.headers
    assert packed.text == plain.text == SCRIPTS[PAGE / "main.js"]
    assert get("main.js", **{"If-None-Match": packed.headers["ETag"]}).status_code == 304
    for name in ("..%2f..%2fapplication.py", "%2fetc%2fpasswd", "screens", "index.html"):
        assert get(name).status_code == 404, name


def test_it_can_be_switched_off(cloud):
    CONF.set_override("web_ui", False, group="api")
    try:
        assert "versions" in requests.get(cloud.url, headers=BROWSER, timeout=10).json()
        assert requests.get(f"{cloud.url}/nova0/v1/page/main.js", timeout=10).status_code == 404
    finally:
        CONF.clear_override("web_ui", group="api")


@pytest.mark.once
def test_the_catalogue_has_every_text_and_no_other():
    text = "\n".join(SCRIPTS.values())
    used = set(re.findall(r'(?<![A-Za-z`])t\("([^"]*)"', text))
    assert re.findall(r'(?<![A-Za-z`])t\([^"].{4}', text) == ["t(text,"]  # its definition
    for language, texts in json.loads((PAGE / "catalogue.json").read_text()).items():
        assert texts.keys() == used, language
        for english, translated in texts.items():
            assert sorted(re.findall("{.*?}", english)) == sorted(re.findall("{.*?}", translated)), english


@pytest.mark.once
def test_no_script_makes_markup_of_a_text():
    for path, text in SCRIPTS.items():
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|new Function", text), (
            path
        )
