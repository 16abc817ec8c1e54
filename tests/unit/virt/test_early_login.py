"""Tests which clones may accept logins before cloud-init. tests/vm/test_instant_debian.py tests the guest's side."""

import base64

import pytest
from gevent import socket

from nova0.cli.servers import launching, provisioning
from nova0.host.metadata import vendor_data
from nova0.host.virt.libvirt.instant import handshake
from nova0.host.virt.libvirt.instant.requirements import CannotClone
from nova0.objects.instance import Keypair
from nova0.objects.instance_profile import MetadataOptions
from nova0.objects.instant import SSH_READY_NOTE
from tests.unit.virt.test_instant import server

pytestmark = pytest.mark.quick
KEYPAIR = Keypair(name="k", public_key="ssh-ed25519 AAAA me")


def logs_in_early(user_data=b"", **more):
    instance = server(**{"keypair": KEYPAIR, "user_data": base64.b64encode(user_data).decode()} | more)
    host, guest = socket.socketpair()
    with host, guest:
        guest.shutdown(socket.SHUT_WR)
        with pytest.raises(CannotClone):
            handshake.reseed(host, instance, 10, lambda: None)
        return guest.recv(4096).startswith(b"login-")


@pytest.mark.parametrize(
    "user_data",
    [b"", b"#!/bin/sh\nuseradd x\n", b"#cloud-config\n\n# users:\npackages:\n- git\nruncmd:\n  - ls\ntimezone: UTC\n"],
)
def test_user_data_that_runs_after_the_ssh_server_allows_it(user_data):
    assert logs_in_early(user_data)


@pytest.mark.parametrize(
    "user_data",
    [
        b"#cloud-config\nruncmd: []\nusers: []\n",
        b"#cloud-config\nruncmd: []\rusers: []\n",
        b"#cloud-config\nruncmd: []\n'users': []\n",
        b"#cloud-config\n users: []\n",
        b"#cloud-config\n{users: []}\n",
        b"#cloud-config-archive\n",
        b"#cloud-boothook\n",
        b"#!/bin/sh\nMIME-Version: 1.0\n",
        b"\x1f\x8b",
    ],
)
def test_other_user_data_is_applied_before_the_first_login(user_data):
    assert not logs_in_early(user_data)


def test_other_sources_of_configuration_are_applied_before_the_first_login(monkeypatch):
    assert not logs_in_early(keypair=None)
    assert not logs_in_early(ports=())
    assert not logs_in_early(files={"/etc/motd": ""})
    assert not logs_in_early(metadata={"dsmode": "disabled"})
    assert not logs_in_early(metadata_options=MetadataOptions(has_profile=True))
    assert not logs_in_early(metadata_options=MetadataOptions(is_enabled=False))
    monkeypatch.setattr(vendor_data, "configured", lambda: {"cloud-init": "#cloud-config\nusers: []\n"})
    assert not logs_in_early()


def test_launch_returns_before_cloud_init_only_on_request():
    assert launching.is_ready(SSH_READY_NOTE, early_login=True)
    assert not launching.is_ready(SSH_READY_NOTE, early_login=False)
    assert provisioning.outcome(SSH_READY_NOTE, has_user_data=False) == (True, False, None)
