"""Every kind of control stays readable in every state, in both themes."""

from pathlib import Path

from playwright.sync_api import expect

from tests.ui.browsers import ADMIN_SCREENS, SCREENS

STATES = ([], ["hover"], ["focus", "focus-visible"], ["hover", "active"])
KINDS = (
    "button.primary", "a.button.primary", "button.danger", "button.destructive", "button.plain", "summary.plain",
    "button[aria-pressed=true]", "a[aria-current=page]", "th button", "label.tile", "select", "input", "textarea",
)  # fmt: skip


def test_controls_have_enough_contrast(cloud, visit):
    server, tab, kinds, faults = cloud.running("web"), visit(None), [], []
    tab.page.goto(tab.url)
    tab.page.evaluate(Path(__file__).with_name("contrast.js").read_text())
    tools = tab.context.new_cdp_session(tab.page)
    tools.send("DOM.enable")
    tools.send("CSS.enable")

    def measure():
        kinds.extend(tab.page.evaluate("contrast.mark()"))
        root = tools.send("DOM.getDocument", {"depth": 0})["root"]["nodeId"]
        nodes = tools.send("DOM.querySelectorAll", {"nodeId": root, "selector": "[data-kind], [data-row]"})["nodeIds"]
        for state in reversed(STATES):
            for node in nodes:
                tools.send("CSS.forcePseudoState", {"nodeId": node, "forcedPseudoClasses": state})
            for theme in ("light", "dark"):
                found = tab.page.evaluate(
                    "(it) => (document.documentElement.dataset.theme = it, contrast.faults())", theme
                )
                faults.extend(f"{theme} {state}: {one}" for one in found)

    expect(tab.page.locator("[name=password]")).to_be_visible()
    measure()
    tab.sign_in("admin", cloud.password("admin"))
    for screen in (*SCREENS, *ADMIN_SCREENS, f"servers/{server}"):
        tab.go(screen)
        measure()
    tab.click("Delete")
    expect(tab.dialog).to_be_visible()
    measure()
    assert [kind for kind in KINDS if not any(one.endswith(kind) for one in kinds)] == []
    assert not faults, "\n".join(faults[:40])
