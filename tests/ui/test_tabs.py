"""The tabs of one browser share a sign-in, and each of them keeps its own project."""

import copy

from playwright.sync_api import expect

from tests.ui.browsers import Tab
from tests.waiting import wait_until


def another(tab: Tab, where: str = "") -> Tab:
    """Open a second tab in the same browser profile."""
    other = copy.copy(tab)
    other.open_page()
    other.page.goto(f"{tab.url}#/{where}")
    return other


def token_of(tab: Tab) -> str:
    return tab.page.evaluate("import('./nova0/v1/page/api.js').then((api) => api.session.value.token)")


def expect_project(tab: Tab, name: str) -> None:
    expect(tab.page.locator("header select :checked")).to_have_text(name)
    expect(tab.page.locator("header .connection")).to_have_class("connection live")


def test_tabs_share_the_sign_in_and_the_sign_out_but_not_the_project(cloud, visit):
    first = visit()
    second = another(first, "keys")
    expect(second.main.locator("h1")).to_have_text("Keys")
    second.page.get_by_label("Project").select_option(label="demo")
    wait_until(lambda: token_of(second) != token_of(first), "the second tab has switched")
    expect_project(second, "demo")
    first.go("keys")
    expect(first.main).to_contain_text("No keys yet.")
    expect_project(first, "admin")

    second.page.evaluate("dispatchEvent(new Event('focus'))")  # A headless browser has no window to focus.
    third = another(first)
    expect_project(third, "demo")
    tokens = [token_of(first), token_of(second)]
    on_disk = str(first.context.storage_state())
    assert not first.context.cookies() and not any(token in on_disk for token in tokens)

    second.page.close()
    third.page.close()
    fourth = another(first)
    expect_project(fourth, "admin")
    fourth.click("Sign out", fourth.page.locator("header"))
    expect(first.page.get_by_role("button", name="Sign in")).to_be_visible()

    def statuses() -> set[int]:
        first.page.title()
        url = f"{cloud.url}/identity/v3/auth/tokens"
        return {cloud.session.get(url, headers={"X-Subject-Token": token}).status_code for token in tokens}

    wait_until(lambda: statuses() == {404}, "the tokens are revoked, including that of the closed tabs")
    first.sign_in("demo", cloud.password("demo"))
    expect(fourth.page.locator("header .user")).to_contain_text("demo")
