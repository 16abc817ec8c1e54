"""A browser, and a cloud of real processes with three pretended hosts, for each file."""

from __future__ import annotations

import ctypes
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.faults.processes import Cloud
from tests.ui.browsers import Tab, chromium

CLONE_NEWNET = 0x40000000


class Site(Cloud):
    """`ask` is the administrator's way past the page."""

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        answer = self.session.request(method, self.url + path, json=body, timeout=60)
        assert answer.ok, f"{method} {path}: {answer.status_code} {answer.text}"
        return answer.json() if answer.content else None

    def password(self, user: str) -> str:
        return (self.folder / f"ctl/secrets/{user}.password").read_text().strip()

    def running(self, name: str) -> str:
        server = self.boot(name)
        assert self.rested(server)["status"] == "ACTIVE"
        return server


@pytest.fixture(scope="module")
def quiet_network():
    """A network namespace with nothing but loopback, where we may have one. Chromium ends all its requests whenever
    a link or an address changes, and other tests change the machine's."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as machines:
        is_own = libc.unshare(CLONE_NEWNET) == 0
        if is_own:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        yield
        assert not is_own or libc.setns(machines.fileno(), CLONE_NEWNET) == 0


@pytest.fixture(scope="module")
def browser(quiet_network):
    """Chromium's engine without its windows and toolbars, which would need a third of these tests' CPU time."""
    with chromium(name="chromium-headless-shell") as opened:
        yield opened


@pytest.fixture(scope="module")
def cloud(request, tmp_path_factory, quiet_network) -> Iterator[Site]:
    """With the file's HOSTS, HOST_OPTIONS and OPTIONS."""
    module = request.module
    made = Site(tmp_path_factory.mktemp("ui"), getattr(module, "HOSTS", 1), **getattr(module, "HOST_OPTIONS", {}))
    made.controller.options |= getattr(module, "OPTIONS", {})
    try:
        yield made.start()
    finally:
        made.stop()


@pytest.fixture
def visit(browser, cloud) -> Iterator[Callable[..., Tab]]:
    """`visit(user, **options of its browser)`: a tab, signed in unless the user is None. No script may fail in it."""
    tabs: list[Tab] = []

    def opened(user: str | None = "admin", **options: Any) -> Tab:
        tabs.append(Tab(browser, options.pop("url", cloud.url + "/"), **options))
        return tabs[-1].sign_in(user, cloud.password(user)) if user else tabs[-1]

    yield opened
    for tab in tabs:
        tab.close()
