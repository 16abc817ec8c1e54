"""nova0's additions to libvirt's AppArmor profiles. AppArmor's own parser compiles them; nothing is loaded."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from nova0.drivers.findings import OK, WARNING, Look
from nova0.host.virt.libvirt import apparmor
from nova0.host.virt.libvirt.checks import security
from nova0.objects.errors import DriverError

PARSER = shutil.which("apparmor_parser", path=apparmor.PARSER_PATH)
LOCAL, DROP_IN = "include <local/abstractions/libvirt-qemu>", "include if exists <abstractions/libvirt-qemu.d>"
STATE = Path("/var/lib/nova0")
ADMINS_RULE = "/srv/disks/** r,"

pytestmark = pytest.mark.skipif(PARSER is None, reason="needs apparmor_parser: apt-get install apparmor")


@pytest.fixture
def profiles(tmp_path, monkeypatch):
    """Return a directory of profiles laid out like libvirt's. The parser is wrapped so that it loads nothing."""
    directory = tmp_path / "etc/apparmor.d"
    for name, text in {
        apparmor.HELPER: f"profile helper {{\n include <local/{apparmor.HELPER}>\n}}\n",
        "guest": f"profile guest {{\n include <{apparmor.GUEST}>\n}}\n",
        apparmor.GUEST: f"{DROP_IN}\n{LOCAL}\n",
        f"local/{apparmor.HELPER}": ADMINS_RULE,
        f"local/{apparmor.GUEST}": "",
    }.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    wrapper = tmp_path / "apparmor_parser"
    wrapper.write_text(f'#!/bin/sh\necho >>{tmp_path}/loads\nexec {PARSER} "$@" -Q --skip-cache --base {directory}\n')
    wrapper.chmod(0o755)
    monkeypatch.setattr(apparmor, "PARSER_PATH", str(tmp_path))
    return directory


def compiled(profiles, name):
    """Return the regular expressions to which the parser translates a profile's paths."""
    words = [PARSER, "-Q", "--skip-cache", "--base", profiles, "--dump=rule-exprs", profiles / name]
    done = subprocess.run(words, capture_output=True, text=True, errors="replace")
    assert done.returncode == 0, done.stderr
    return [line.split("->")[1].strip() for line in done.stderr.splitlines() if line.startswith("aare: /")]


def texts(profiles):
    return {path: path.read_text().strip() for path in profiles.rglob("*") if path.is_file()}


@pytest.mark.parametrize("includes", [LOCAL, f"{DROP_IN}\n{LOCAL}"], ids=["libvirt 9", "libvirt 11"])
def test_the_helper_reads_base_images_and_guests_reach_their_sockets(profiles, includes):
    (profiles / apparmor.GUEST).write_text(includes + "\n")
    before = texts(profiles)
    rules = apparmor.Rules(STATE, Path("/srv/cache"), profiles)
    rules.install()
    helper, guest = compiled(profiles, apparmor.HELPER), compiled(profiles, "guest")
    assert all(any(one.startswith(path) for one in helper) for path in ("/srv/cache/", "/srv/disks/"))
    assert len(guest) == 8 and sum(one.startswith(f"{STATE}/") for one in guest) == 5
    passed = ["/mnt/ssd/nova0-volumes/a/disk.qcow2", f"{STATE}/volumes/file/a/disk.qcow2", "/dev/.nova0/a"]
    others = [f"{STATE}/instances/a/disk.qcow2", f"{STATE}/images/_transfers/capture-a-vda", "/dev/dm-1"]
    assert [path for path in passed + others if any(re.fullmatch(one, path) for one in guest)] == passed
    assert (profiles / f"{apparmor.GUEST}.d/nova0").exists() == (DROP_IN in includes)
    assert rules.remove() and not rules.remove()
    assert texts(profiles) == before


def test_current_rules_are_not_loaded_again_and_other_clouds_keep_theirs(profiles, tmp_path):
    first, second = (apparmor.Rules(state, state / "cache", profiles) for state in (STATE, Path("/var/lib/nova0b")))
    for rules in (first, second, first, second):
        rules.install()
    assert (tmp_path / "loads").read_text() == "\n\n"
    first.remove()
    assert second.are_installed() and not first.are_installed()


def test_a_path_with_pattern_characters_adds_no_rule_and_matches_itself(profiles):
    state = Path('/srv/my "lab" {a,**}\n/** rw, #@{é}')
    apparmor.Rules(state, state / "cache", profiles).install()
    guest = compiled(profiles, "guest")
    assert len(guest) == 8
    for path, allowed in ((state / "images/_nbd/a", True), (Path("/srv/other/images/_nbd/a"), False)):
        assert any(re.fullmatch(one.encode(), bytes(path)) for one in guest) == allowed


def test_rules_that_cannot_be_loaded_are_rolled_back(profiles):
    (profiles / "local" / apparmor.HELPER).write_text("this is not a rule\n")
    before = texts(profiles)
    with pytest.raises(DriverError, match=r"apparmor_parser: .*local/usr\.lib"):
        apparmor.Rules(STATE, STATE / "cache", profiles).install()
    assert texts(profiles) == before


def test_doctor_warns_when_a_running_host_lacks_the_rules(profiles, tmp_path):
    look = Look(state_path=STATE, root=tmp_path, running=True)
    assert security.check(look) == []
    (tmp_path / "sys/module/apparmor/parameters").mkdir(parents=True)
    (tmp_path / "sys/module/apparmor/parameters/enabled").write_text("Y\n")
    assert [one.level for one in security.check(look)] == [WARNING]
    apparmor.Rules(STATE, STATE / "images/_base", profiles).install()
    assert [one.level for one in security.check(look)] == [OK]
