"""The Hosts screen shows the age of the warm standby's copy."""

import re

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.once


def test_the_age_of_the_copy_is_shown_until_the_standby_is_removed(cloud, visit):
    cloud.controller.run("standby", "add", "lab1")
    tab = visit()
    tab.go("hosts")
    card = tab.main.get_by_role("region", name="Control plane")
    expect(card).to_contain_text(re.compile(r"Standby lab1\s*The copy is \d+ s old"))
    cloud.controller.run("standby", "rm")
    expect(card).to_have_count(0)
