"""Zones from the API answer a third machine, also while the controller and the agents are down."""

import base64
import os
import socket

import pytest

from nova0.controller.dns.syntax import TYPES
from nova0.host.dns.state import DnsState
from tests.vm.dns_cloud import dig, dns_cloud
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
SERVERS = ["10.77.0.11", "10.77.0.12"]
RECORDS = {
    "A": "192.0.2.1",
    "AAAA": "2001:db8::1",
    "CAA": '0 issue "ca.example"',
    "CERT": "PKIX 1 RSASHA256 AAAA",
    "DS": f"1 13 1 {'AB' * 20}",
    "HINFO": '"a" "b"',
    "LOC": "52 0 0.000 N 4 0 0.000 E 1.00m 1m 10m 10m",
    "MX": "0 .",
    "NAPTR": '1 1 "s" "sip" "" a.example.',
    "RP": "a.example. b.example.",
    "SRV": "1 1 80 a.example.",
    "SSHFP": f"1 1 {'AB' * 20}",
    "TLSA": "3 1 0 ABAB",
    "URI": '1 1 "https://a.example"',
    **dict.fromkeys(("CNAME", "NS", "PTR"), "a.example."),
    **dict.fromkeys(("HTTPS", "SVCB"), '1 . alpn="h2"'),
    **dict.fromkeys(("SPF", "TXT"), r'"a;\"\010$TTL 1"'),
}


def slots(lab):
    return [DnsState(host.state_dir).slot() for host in lab.hosts.values()]


@pytest.fixture(scope="module")
def real(switch, tmp_path_factory):
    with dns_cloud(switch, tmp_path_factory.mktemp("dns")) as cloud:
        yield cloud
        used = list(filter(None, slots(cloud.lab)))
        pids = [pid for slot in used for pid in slot.daemon.pids()]
    assert not any(slots(cloud.lab)) and not any(os.path.exists(f"/proc/{pid}/exe") for pid in pids)


def test_knot_runs_only_while_a_zone_exists_and_reports_a_used_port(real, switch):
    assert not any(slots(real.lab))
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind(("", 53))
        zone = real.zone("first.example.")
        assert "Address already in use" in real.wait_for(zone, "ERROR")["fault"]
        findings = real.lab.nova0("lab1", "doctor", "--json", check=False)
        assert "dns_listen" in findings and " 53/udp, 53/tcp" in findings
    real.wait_for(zone)
    assert real.dns("GET", f"{zone}/nameservers")["addresses"] == SERVERS
    real.dns("DELETE", zone)
    wait_until(lambda: not any(slots(real.lab)))


def test_each_record_type_answers_once_it_is_active(real, switch):
    real.wait_for(real.zone("types.example.", [f"{type.lower()} {type} {RECORDS[type]}" for type in TYPES]))
    for server in SERVERS:
        name = dig(switch, server, "+short", "types.example", "NS")
        assert sorted(dig(switch, server, "+short", name).split()) == SERVERS
        answers = dig(switch, server, *(word for type in TYPES for word in (f"{type}.types.example", type)))
        assert not [type for type in TYPES if f"IN {type} {RECORDS[type]}" not in " ".join(answers.split())]


def test_two_spellings_of_an_address_are_one_answer(real, switch):
    zone, records = real.zone("twice.example."), ["2001:DB8::1", "2001:db8:0::1"]
    real.dns("POST", f"{zone}/recordsets", name="twice.example.", type="AAAA", records=records)
    real.wait_for(zone)
    assert dig(switch, SERVERS[0], "+short", "twice.example", "AAAA") == "2001:db8::1"


def test_a_zone_of_the_largest_size_is_transferred_with_its_key(real, switch):
    real.wait_for(zone := real.zone("big.example."))
    for number in range(74):
        texts = [" ".join(f'"{base64.b64encode(os.urandom(186)).decode()}"' for _ in range(32)) for _ in range(7)]
        real.dns("POST", f"{zone}/recordsets", name=f"{number}.big.example.", type="TXT", records=texts)
    real.wait_for(zone)
    key = {"name": "key", "algorithm": "hmac-sha256", "secret": "abcd" * 8}
    made = real.dns("POST", "tsigkeys", scope="ZONE", resource_id=zone.split("/")[1], **key)
    transfer = (switch, SERVERS[1], "-y", "{algorithm}:{name}:{secret}".format(**key), "big.example", "AXFR")
    wait_until(lambda: f"XFR size: {74 * 7 + 3} records" in dig(*transfer))
    real.dns("DELETE", f"tsigkeys/{made['id']}")
    wait_until(lambda: "Transfer failed" in dig(*transfer))


def test_a_host_answers_without_the_controller_and_after_a_reboot(real, switch):
    def resolves(name, server=SERVERS[1]):
        return dig(switch, server, "+short", f"{name}.lab.example") == "192.0.2.1"

    real.wait_for(zone := real.zone("lab.example.", ["old A 192.0.2.1"]))
    lab, adopted = real.lab, slots(real.lab)[0].daemon.pids()
    lab.nova0("lab1", "down")
    lab.nova0("lab2", "down")
    assert all(resolves("old", server) for server in SERVERS)
    slots(lab)[1].release()  # A reboot ends Knot and empties /run.
    assert not resolves("old")
    lab.nova0("lab2", "up", "--daemon")
    wait_until(lambda: resolves("old"))
    lab.nova0("lab1", "up", "--daemon")
    real.dns("POST", f"{zone}/recordsets", name="new.lab.example.", type="A", records=["192.0.2.1"])
    wait_until(lambda: all(resolves("new", server) for server in SERVERS))
    assert slots(lab)[0].daemon.pids() == adopted


def test_a_restored_database_takes_effect_with_higher_serials_once_it_is_accepted(real, switch, tmp_path):
    def answers():
        return dig(switch, SERVERS[1], "+short", "new.kept.example", "lost.example").split()

    real.wait_for(zone := real.zone("kept.example."))
    real.lab.nova0("lab1", "backup", backup := str(tmp_path / "backup.tar"))
    real.dns("POST", f"{zone}/recordsets", name="new.kept.example.", type="A", records=["192.0.2.1"])
    real.wait_for(real.zone("lost.example.", ["@ A 192.0.2.2"]))
    serial = real.wait_for(zone)["serial"]
    real.lab.nova0("lab1", "restore", backup, "--yes")
    wait_until(
        lambda: "newer data" in real.dns("GET", zone).get("fault", ""), lambda: (real.dns("GET", zone), answers())
    )
    assert answers() == ["192.0.2.1", "192.0.2.2"]
    real.lab.nova0("lab1", "store", "accept")
    wait_until(lambda: not answers())
    assert real.wait_for(zone)["serial"] > serial
