"""A join command names the cloud's drivers, and the new host uses those that it can run."""

import json

import pytest

from nova0.cli.cluster import join_drivers, joining_token
from nova0.controller.hosts import host_records
from nova0.host.virt.libvirt.driver import LibvirtDriver
from nova0.host.virt.lxc.driver import LxcDriver
from nova0.objects.errors import DriverError


def record(*drivers, virt_type="kvm"):
    return {"virt_type": virt_type} | ({"drivers": [{"driver": one} for one in drivers]} if drivers else {})


@pytest.mark.parametrize(
    ("records", "options"),
    [
        ([record("libvirt"), record()], ""),
        ([record("lxc")], "--auto-drivers lxc "),
        ([record("lxc"), record("uml", "libvirt")], "--auto-drivers libvirt,lxc,uml "),
        ([record("lxc"), record()], "--auto-drivers libvirt,lxc "),
        ([record("lxc"), record(virt_type="fake"), record("fake", virt_type="fake")], "--auto-drivers lxc "),
        ([record("vmware"), record("os:system"), record("$(reboot)"), {"virt_type": "kvm", "drivers": 7}], ""),
    ],
)
def test_the_command_names_the_local_drivers_and_ends_with_the_token(records, options):
    drivers = host_records.drivers_for_new_hosts((f"lab{at}", json.dumps(one)) for at, one in enumerate(records))
    assert joining_token.line("TOKEN", fake=False, drivers=drivers) == f"nova0 join {options}- <<< TOKEN"


def test_a_driver_whose_programs_are_missing_is_left_out_with_a_warning(tmp_path, monkeypatch, capsys):
    def missing(self):
        raise DriverError("install lxc")

    monkeypatch.setattr(LibvirtDriver, "check", lambda self: None)
    monkeypatch.setattr(LxcDriver, "check", lambda self: None)
    assert join_drivers.usable("libvirt,lxc", tmp_path) == "libvirt,lxc" and not capsys.readouterr().err
    monkeypatch.setattr(LxcDriver, "check", missing)
    assert join_drivers.usable("libvirt,lxc", tmp_path) == "libvirt"
    warning = capsys.readouterr().err
    assert "install lxc" in warning and "`nova0 up --driver libvirt,lxc`" in warning
    assert join_drivers.usable("lxc", tmp_path) is None
