"""Tests `nova0 launch --instant` on a simulated cloud, whose driver cannot clone."""

import json

from tests.unit.cli.test_up import lab as lab


def test_the_user_learns_why_a_server_boots_normally(lab):
    done = lab.run("launch", "tiny", "one", "--instant", "--json")
    assert json.loads(done.stdout)["instant"] is False
    assert "one boots normally instead of instantly, because its host's driver" in done.stderr
    assert "lacks the property" in lab.run("launch", "tiny", "two", "--instant", "--no-wait").stderr
    assert "instantly" not in lab.run("launch", "tiny", "three").stderr
    assert "--container" in lab.run("launch", "tiny", "four", "--instant", "--container", code=2).stderr


def test_an_instant_launch_takes_a_spare(lab):
    spare = json.loads(lab.run("launch", "tiny", "--spare", "--json").stdout)
    assert spare["status"] == "SHUTOFF" and spare["name"].startswith("spare-")
    assert json.loads(lab.run("launch", "tiny", "five", "--instant", "--json").stdout)["id"] == spare["id"]
    assert "--key" in lab.run("launch", "tiny", "--spare", "--key", "mine", code=2).stderr
