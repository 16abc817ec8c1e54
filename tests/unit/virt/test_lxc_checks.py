"""The lxc driver writes only settings that this machine supports, and checks what a start needs."""

import shutil
from types import SimpleNamespace

import pytest

from nova0.config import CONF
from nova0.drivers.findings import Look
from nova0.host.virt.lxc import config, volumes
from nova0.host.virt.lxc.driver import LxcDriver
from nova0.host.virt.supervised import machine
from nova0.objects.errors import DriverError
from tests.unit.virt.driver_contract import an_instance

needs_lxc = pytest.mark.skipif(not shutil.which("lxc-info"), reason="needs LXC: apt-get install lxc")


@pytest.fixture
def apparmor(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "APPARMOR_ENABLED", tmp_path / "enabled")
    return tmp_path / "enabled"


@pytest.mark.parametrize(("state", "keys"), [(None, 0), ("N\n", 0), ("Y\n", 2)])
def test_the_apparmor_settings_are_written_only_if_the_kernel_enforces_them(apparmor, state, keys):
    if state:
        apparmor.write_text(state)
    text = config.text(an_instance(), 1 << 30)
    assert text.count("lxc.apparmor.") == keys and "lxc.seccomp.profile" in text


@needs_lxc
@pytest.mark.root
def test_the_check_requires_the_parser_where_apparmor_is_enabled(apparmor, tmp_path, monkeypatch):
    find = Look.program
    monkeypatch.setattr(Look, "program", lambda self, name: None if name == "apparmor_parser" else find(self, name))
    driver = LxcDriver("lab1", "c1", tmp_path)
    driver.check()
    apparmor.write_text("Y\n")
    with pytest.raises(DriverError, match="needs apparmor_parser: install apparmor"):
        driver.check()


@needs_lxc
@pytest.mark.root
def test_the_check_has_lxc_parse_the_settings(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "confinement", lambda: "lxc.apparmor.allow_nesting = 7\n")
    with pytest.raises(DriverError, match="LXC rejects the confinement of containers"):
        LxcDriver("lab1", "c1", tmp_path).check()


def test_a_host_can_refuse_to_mount_volumes(tmp_path):
    CONF.set_override("container_volumes", False)
    try:
        with pytest.raises(DriverError, match="container_volumes"):
            volumes.mount_of(SimpleNamespace(multiattach=False, boot_index=None), tmp_path)
    finally:
        CONF.clear_override("container_volumes")


@pytest.mark.parametrize(
    ("setting", "refusal"),
    [
        ("multiattach", "does not support multiattach volumes"),
        ("read_only", "neither read-only nor shared"),
        ("mounts_read_only", "neither read-only nor shared"),
        ("mount_id", "neither read-only nor shared"),
    ],
)
def test_a_multiattach_volume_and_a_read_only_or_shared_root_volume_are_refused(tmp_path, setting, refusal):
    settings = dict.fromkeys(("multiattach", "read_only", "mounts_read_only", "mount_id")) | {setting: True}
    with pytest.raises(DriverError, match=refusal):
        volumes.mount_of(SimpleNamespace(boot_index=0, **settings), tmp_path)


@needs_lxc
@pytest.mark.root
@pytest.mark.parametrize(("version", "is_unified", "level"), [(7, False, "blocks"), (7, True, "ok"), (6, False, "ok")])
def test_doctor_notices_that_lxc_7_has_no_cgroup_v1(tmp_path, monkeypatch, version, is_unified, level):
    (tmp_path / "lxc-start").write_text(f"#!/bin/sh\necho {version}.0.0\n")
    (tmp_path / "lxc-start").chmod(0o755)
    monkeypatch.setitem(machine.ENVIRONMENT, "PATH", f"{tmp_path}:{machine.ENVIRONMENT['PATH']}")
    monkeypatch.setattr(config, "CGROUPS", tmp_path)
    if is_unified:
        (tmp_path / "cgroup.controllers").touch()
    finding = LxcDriver("lab1", "c1", tmp_path).diagnose(Look(tmp_path))[-1]
    assert finding.level == level and ("unified_cgroup_hierarchy=1" in finding.remedy) == (level == "blocks")
