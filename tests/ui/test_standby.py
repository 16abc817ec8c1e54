"""The Hosts screen shows the age of the warm standby's copy."""

import re
import subprocess
import sys

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.once


def test_the_age_of_the_copy_is_shown_until_the_standby_is_removed(cloud, visit, tmp_path):
    def standby(*words):
        environment = {"HOME": str(tmp_path), "NOVA0_STATE_PATH": str(cloud.folder / "ctl")}
        subprocess.run([sys.executable, "-m", "nova0.cli.main", "standby", *words], env=environment, check=True)

    standby("add", "lab1")
    tab = visit()
    tab.go("hosts")
    card = tab.main.get_by_role("region", name="Control plane")
    expect(card).to_contain_text(re.compile(r"Standby lab1\s*The copy is \d+ s old"))
    standby("rm")
    expect(card).to_have_count(0)
