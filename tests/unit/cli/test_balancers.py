"""The `nova0 balancer` commands, on an ephemeral cloud."""

import argparse

import pytest

from nova0.cli import main
from nova0.cli.cloud import balancers
from nova0.cli.failure import Failure
from tests.unit.cli.test_everyday import demo as demo
from tests.unit.cli.test_everyday import listed, own_rules
from tests.unit.cli.test_everyday import nova0 as nova0
from tests.unit.cli.test_everyday import started as started
from tests.vm.test_balancer_tls import FIRST, SECOND
from tests.waiting import wait_until


def names(balancer):
    return sorted(one["name"] for one in balancer["members"])


def test_a_load_balancer_is_created_changed_and_deleted(nova0, demo):
    for name in ("web1", "web2"):
        nova0(f"launch tiny {name}")
    ports = len(listed(demo, "ports"))
    printed = nova0("balancer create web --port 80:8080/http --port 53/udp web1 web1 --lan --check-path /healthz")
    [floating] = listed(demo, "floatingips")
    assert f"web at {floating['floating_ip_address']} forwards 53/udp, 80/http to 1 server" in printed
    assert "/healthz" in [one["url_path"] for one in demo.get("load-balancer", "/healthmonitors")["healthmonitors"]]
    assert names(nova0("balancer add web web2 --json")) == ["web1", "web1", "web2", "web2"]
    shown = nova0("balancer show web")
    assert shown.count("8080 80/http ONLINE") == 2 and "host fake" in shown
    assert "53/udp, 80/http 4 fake" in nova0("balancer list --all")
    # Completion gives up after one second, which a busy machine can exceed.
    assert wait_until(lambda: nova0("--complete balancer show w")) == "web"
    nova0("rename web1 old")
    assert names(nova0("balancer remove web old --json")) == ["web2", "web2"]
    assert "nothing was deleted" in nova0("balancer rm web web2 --yes", code=1)
    assert "--yes" in nova0("balancer delete web", code=2)
    nova0("balancer delete web --yes")
    assert not balancers.listed(demo) and not listed(demo, "floatingips") and not any(own_rules(demo).values())
    assert len(listed(demo, "ports")) == ports


@pytest.mark.full
def test_a_refused_command_changes_nothing(nova0, demo):
    nova0("launch tiny web1")
    created = nova0("balancer create web --port 80 web1 --json")
    for line, message in (
        ("create web --port 81 web1", "already exists"),
        ("create new --port 80 web1 web9", "no server 'web9'"),
        ("create new --port 80 --port 80/http web1", "port 80"),
        ("create new --port 80 --check-path healthz web1", "path"),
        ("remove web web1 web9", "no member 'web9'"),
        ("add wbe web1", "no load balancer 'wbe'"),
    ):
        assert message in nova0(f"balancer {line}", code=1)
    assert balancers.listed(demo) == [created]


@pytest.mark.full
def test_members_without_a_server_are_removed_by_their_address(nova0, demo):
    [subnet] = [one for one in listed(demo, "subnets") if one["enable_dhcp"]]
    members = [{"name": "twin", "address": f"{subnet['gateway_ip']}{n}", "protocol_port": 80} for n in (50, 51)]
    pool = {"name": "pool", "protocol": "TCP", "lb_algorithm": "ROUND_ROBIN", "members": members}
    body = {"loadbalancer": {"vip_subnet_id": subnet["id"], "pools": [pool]}}
    id = demo.post("load-balancer", "/loadbalancers", body)["loadbalancer"]["id"]
    assert id in nova0("balancer list")
    assert "use the address" in nova0(f"balancer remove {id} twin", code=1)
    [left] = nova0(f"balancer remove {id} {members[0]['address']} --json")["members"]
    assert left["address"] == members[1]["address"]


@pytest.mark.quick
@pytest.mark.parametrize("port", ["0", "65536", "80:", ":80", "80/", "80/sctp", "80:81:82", "http"])
def test_an_invalid_port_is_a_usage_error(port, capsys):
    assert main.main(["balancer", "create", "web", "web1", "--port", port]) == 2
    assert "--port" in capsys.readouterr().err


@pytest.mark.quick
@pytest.mark.parametrize(
    ("status", "fault"), [("ERROR", "no memory"), ("PENDING_UPDATE", "no host"), ("PENDING_CREATE", None)]
)
def test_a_load_balancer_that_does_not_become_active_is_a_failure(status, fault, monkeypatch):
    monkeypatch.setattr(balancers, "TIMEOUT_S", -1)
    balancer = {"name": "web", "provisioning_status": status, "fault": fault}
    with pytest.raises(Failure, match=fault or "still PENDING"):
        balancers.wait(None, argparse.Namespace(json=True), balancer)


@pytest.mark.full
def test_ports_and_certificates_are_changed_together_or_not_at_all(nova0, demo, tmp_path):
    def open_ports():
        return [port for rules in own_rules(demo).values() for port, _ in rules]

    (cert := tmp_path / "cert").write_text(FIRST.certificate, "utf-16", newline="\r\n")
    (key := tmp_path / "key").write_text(FIRST.pem.removeprefix(FIRST.certificate), "utf-8-sig")
    (both := tmp_path / "both").write_text(SECOND.pem)
    nova0("launch tiny web1")
    created = nova0(f"balancer create web web1 --port 443/https --cert {cert} --key {key} --json")
    for line, code, message in (
        (f"--remove-port 443 --port 8443/https --cert {cert}", 1, f"{cert} for TLS. It contains no private keys"),
        (f"--port 81 --cert {both}", 1, "needs an HTTPS port"),
        ("--port 8443/https", 2, "needs --cert"),
        (f"--cert {__file__}", 2, "not in PEM format"),
        ("--port 81 --port 443", 1, "port 443"),
        ("--remove-port 443", 1, "last port"),
        ("--remove-port 443/udp", 1, "are 443/https"),
    ):
        assert message in nova0(f"balancer set web {line}", code=code)
    assert balancers.listed(demo) == [created] and open_ports() == [80]
    assert nova0(f"balancer set web --cert {both} --json")["listeners"] == created["listeners"]
    assert "53/udp, 443/tcp to 1 server" in nova0("balancer set web --remove-port 443 --port 443:8443 --port 53/udp")
    assert open_ports() == [53, 8443] and nova0("secret list --json") == []
    args = argparse.Namespace(cert=str(both), key=None, port=None, check_path=None)
    with balancers.port_fields(demo, args):  # An interrupted command would leave this copy of the key.
        assert [bool(one["expiration"]) for one in nova0("secret list --json")] == [True]
    member = balancers.listed(demo)[0]["members"][0]
    demo.delete("load-balancer", f"/pools/{member['pool_id']}/members/{member['id']}")
    assert "different members" in nova0("balancer set web --port 81", code=1)
