"""Starts browsers, and operates the web UI in them."""

from __future__ import annotations

import ctypes
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Error, Locator, Page, expect, sync_playwright

WAIT_MS = 30_000  # an idle machine needs a second; a busy one is no fault
SCREENS = (
    "overview", "servers", "launch", "images", "volumes", "shares", "networks", "balancers", "dns", "backups", "keys",
    "quotas", "events",
)  # fmt: skip
ADMIN_SCREENS = (
    "hosts",
    "flavors",
    "external",
    "mesh",
    "doctor",
    "alerts",
    "projects",
    "users",
    "classes",
    "providers",
)
SERVER_TABS = ("", "screen", "serial", "log", "snapshots", "backups", "history", "ports")
expect.set_options(timeout=WAIT_MS)


def _program(name: str, namespace: str, folder: Path | None) -> str:
    """Return the browser's path. For a network namespace, write a script that starts it there into `folder`."""
    program = shutil.which(name)
    if program is None:
        pytest.skip(f"needs a browser: apt-get install {name}")
    if not namespace:
        return program
    script = folder / name
    script.write_text(f'#!/bin/sh\nexec ip netns exec {namespace} {program} "$@"\n')
    script.chmod(0o755)
    return str(script)


@contextmanager
def chromium(namespace: str = "", folder: Path | None = None, name: str = "chromium") -> Iterator[Browser]:
    program, options = _program(name, namespace, folder), ["--no-sandbox", "--no-proxy-server"]
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=program, args=options) as browser:
        yield browser


@contextmanager
def firefox(namespace: str, folder: Path) -> Iterator[Browser]:
    """Start the stock Firefox ESR, which Playwright controls by WebDriver BiDi over the namespace's loopback."""
    program = _program("firefox-esr", "", None)
    with (
        entered(namespace),
        sync_playwright() as playwright,
        playwright.firefox.launch(channel="moz-firefox", executable_path=program) as browser,
    ):
        try:
            browser.new_context().close()
        except Error as error:
            if "unknown command" not in error.message:
                raise
            pytest.skip("this Playwright is too new for Firefox ESR: ESR 153 works with playwright==1.60.0")
        yield browser


@contextmanager
def entered(namespace: str) -> Iterator[None]:
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/{namespace}") as other:
        assert libc.setns(other.fileno(), 0) == 0
        try:
            yield
        finally:
            assert libc.setns(own.fileno(), 0) == 0


class Tab:
    """A browser's tab with a profile of its own. `faults`: what its scripts threw, and what the policy refused."""

    def __init__(self, browser: Browser, url: str, **options: Any) -> None:
        self.url = url
        self.context = browser.new_context(**{"viewport": {"width": 1280, "height": 800}, "locale": "en-GB"} | options)
        self.context.set_default_timeout(WAIT_MS)
        self.faults: list[str] = []
        self.open_page()

    def open_page(self) -> None:
        self.page: Page = self.context.new_page()
        self.main, self.dialog = self.page.locator("main"), self.page.locator("dialog")
        self.page.on("pageerror", lambda error: self.faults.append(f"{error}\n{error.stack}"))
        self.page.on("dialog", lambda dialog: dialog.accept())
        self.page.on("console", self._note)

    def _note(self, message: Any) -> None:
        if message.type == "error" and not message.text.startswith(("Failed to load resource", "WebSocket connection")):
            self.faults.append(message.text)

    def sign_in(self, user: str, password: str) -> Tab:
        self.try_password(user, password)
        expect(self.page.locator("header .connection")).to_have_class("connection live")
        return self

    def try_password(self, user: str, password: str) -> None:
        if not self.page.url.startswith(self.url):
            self.page.goto(self.url)
        self.page.locator("[name=name]").fill(user)
        self.page.locator("[name=password]").fill(password)
        self.page.keyboard.press("Enter")

    def go(self, where: str) -> None:
        """To `#/where`, and until it is shown whole."""
        self.page.evaluate(
            """(hash) => new Promise((resolve) => {
                if (location.hash === hash) resolve();
                addEventListener("hashchange", () => requestAnimationFrame(resolve), {once: true});
                location.hash = hash;
            })""",
            f"#/{where}",
        )
        expect(self.main.locator("h1")).to_be_visible()
        expect(self.main.locator(".loading")).to_have_count(0)

    def click(self, name: str, within: Locator | None = None) -> None:
        """A button, also one in a menu."""
        place = within or self.main
        button = place.get_by_role("button", name=name, exact=True, include_hidden=True).first
        if button.evaluate("(button) => button.closest('details:not([open])') !== null"):
            button.locator("xpath=ancestor::details/summary").click()
        button.click()

    def answer(self, fields: dict[str, str] | None = None) -> None:
        """Fills the dialog, by the fields' names, and confirms it; a choice is named by its label."""
        for name, value in (fields or {}).items():
            field = self.dialog.locator(f"[name={name}]")
            if field.evaluate("(one) => one.tagName") == "SELECT":
                field.select_option(label=value)
            else:
                field.fill(value)
        self.dialog.locator(".buttons button").last.click()

    def do(self, name: str, fields: dict[str, str] | None = None, within: Locator | None = None) -> None:
        """A button, its dialog, and until that has closed."""
        self.click(name, within)
        asked = self.dialog.element_handle()
        self.answer(fields)
        try:
            asked.wait_for_element_state("hidden")
        except Exception as error:
            raise AssertionError(self.dialog.inner_text()) from error

    def card(self, title: str) -> Locator:
        return self.main.locator(".card").filter(has=self.page.get_by_role("heading", name=title, exact=True))

    def row(self, name: str) -> Locator:
        return self.main.get_by_role("row").filter(has=self.page.get_by_role("cell", name=name, exact=True))

    def host(self, name: str) -> Locator:
        return self.main.get_by_role("region", name=name, exact=True)

    @property
    def status(self) -> Locator:
        """Of the server that is shown."""
        return self.main.locator("> .heading .status")

    def close(self) -> None:
        self.context.close()
        assert not self.faults, "\n".join(self.faults)
