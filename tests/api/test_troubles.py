"""What a host could not mend: its servers' owners see theirs, an administrator sees all."""

from __future__ import annotations

import pytest
from scheduler_cloud import Template

from nova0.objects.host import Trouble


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return Template(tmp_path_factory.mktemp("troubles"))


def test_each_sees_the_troubles_of_their_own_servers_and_an_administrator_all(template):
    with template.cloud(hosts={"lab1": {}}) as lab:
        owner, other = (lab.cloud.new_user(name, name, "member") for name in ("ann", "bob"))
        flavor = lab.flavor()
        server = lab.boot(flavor=flavor, http=owner)
        assert lab.settled(server)["status"] == "ACTIVE"
        said = [
            Trouble(what="server s: its console log was deleted", remedy="reboot it", server=server),
            Trouble(what="server t is another's", remedy="none", server="11111111-2222-4333-8444-555555555555"),
            Trouble(what="no libvirtd answers", remedy="start it"),
        ]
        lab.machines["lab1"].report(troubles=said)

        def seen(http):
            return [one["what"] for one in http.get("/nova0/v1/troubles").json()["troubles"]]

        assert seen(lab.cloud.admin) == [said[0].what, said[2].what], "of a server that is nobody's nothing is shown"
        assert (seen(owner), seen(other)) == ([said[0].what], [])
        assert owner.get("/nova0/v1/troubles").json()["troubles"][0]["remedy"] == "reboot it"
        for http in (owner, lab.cloud.admin):
            issues = http.get("/nova0/v1/health-issues").json()["health_issues"]
            assert issues == http.get("/nova0/v1/troubles").json()["troubles"]


def test_everyone_learns_which_hosts_emulate_and_only_an_administrator_their_names(template):
    note = "KVM does not answer; emulating"
    hosts = {
        "lab1": {"virt_type": "kvm", "arch": "aarch64"},
        "lab2": {"virt_type": "kvm", "arch": "aarch64"},
        "lab3": {"virt_type": "qemu", "notes": ["something else", note]},
    }
    with template.cloud(hosts=hosts) as lab:
        expected = [
            {"architecture": "aarch64", "emulated": False, "reason": None, "hosts": ["lab1", "lab2"]},
            {"architecture": "x86_64", "emulated": True, "reason": note, "hosts": ["lab3"]},
        ]
        assert lab.cloud.admin.get("/nova0/v1/platforms").json()["platforms"] == expected
        member = lab.cloud.new_user("ann", "ann", "member")
        assert member.get("/nova0/v1/platforms").json()["platforms"] == [one | {"hosts": None} for one in expected]
