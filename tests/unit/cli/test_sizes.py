"""Custom sizes, `show`, login keys and volume lists on a cloud of simulated servers."""

import shutil

from tests.unit.cli.test_up import box as box
from tests.unit.cli.test_up import lab as lab


def size(lab, name):
    flavor = lab.json("show", name)["flavor"]
    return flavor["vcpus"], flavor["ram"], flavor["disk"]


def test_a_member_launches_and_resizes_with_a_custom_size(lab):
    lab.run("launch", "tiny", "sized", "--cpus", "2", "--memory", "0.75G", "--disk", "3GiB")
    assert size(lab, "sized") == (2, 768, 3)
    lab.run("resize", "sized", "--memory", "1g", "--confirm")
    assert "2 vCPUs, 1 GiB memory, 3 GiB disk" in lab.run("show", "sized").stdout
    assert "cannot shrink" in lab.run("resize", "sized", "--disk", "2G", code=1).stderr
    assert "already has 2 vCPUs" in lab.run("resize", "sized", "--cpus", "2", code=1).stderr


def test_a_custom_flavor_does_not_become_the_default(lab):
    lab.run("launch", "tiny", "small", "--memory", "48M")
    lab.run("launch", "tiny", "plain")
    assert (size(lab, "small"), size(lab, "plain")) == ((1, 48, 1), (1, 64, 1))


def test_a_bad_size_creates_no_server(lab):
    for words, code, text in (
        (["--memory", "4"], 2, "with the unit"),
        (["--disk", "500M"], 2, "whole number of GiB"),
        (["--cpus", "2", "--flavor", "m1.tiny"], 2, "either a flavor or"),
        (["--cpus", "9999"], 1, "Quota exceeded for cores"),
    ):
        assert text in lab.run("launch", "tiny", "bad", *words, code=code).stderr
    assert "bad" not in [one["name"] for one in lab.json("ps")]


def test_another_machine_gets_its_own_key(lab, box):
    other = box("laptop")
    other.clouds.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(lab.clouds, other.clouds)
    for machine, name in ((lab, "first"), (other, "second"), (other, "third")):
        machine.run("launch", "tiny", name)
    first, second, third = (lab.json("show", name)["key"] for name in ("first", "second", "third"))
    assert first == "nova0" and second == third and second.startswith("nova0-")


def test_the_volume_list_shows_hosts_pools_and_projects(lab):
    lab.run("volume", "create", "data", "1")
    [volume] = lab.json("volume", "list", "--all")
    host, _, pool = volume["os-vol-host-attr:host"].partition("#")[0].partition("@")
    assert f" {host} {pool} " in " ".join(lab.run("volume", "list").stdout.split())
    assert f" {host} {pool} demo " in " ".join(lab.run("volume", "list", "--all").stdout.split())
