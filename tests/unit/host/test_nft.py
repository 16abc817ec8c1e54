"""Security rules as nft text: what each rule of the API becomes, and that nft itself takes the whole."""

import itertools
import os
import re
import subprocess
import sys

import msgspec
import pytest

from nova0.host.network.firewall import frames, namespaces, nft, packets
from nova0.host.network.firewall.groups import Groups
from nova0.host.network.firewall.host import Firewall
from nova0.objects.network.topology import FixedIpv4, NetworkView, Port, Rule, Subnet, in_piece, kept_view

pytestmark = [pytest.mark.covers("S301"), pytest.mark.quick]


def allowed(reply: bool = False, **values: object) -> list[str]:
    """The lines of one rule, without what all of IPv4 have."""
    rule = Rule(**{"direction": "ingress", **values})
    lines = Groups(nft.Table(), "n").allowing(rule, "saddr" if rule.direction == "ingress" else "daddr", reply)
    return [line.removeprefix("ether type ip ") for line in lines]


def ruleset(carried: list[packets.Carried], ways: packets.Ways = packets.Ways()) -> nft.Ruleset:
    return Firewall("lab1", "c1").ruleset(carried, [], ways)


def port(*rules: Rule, last: int = 5, **more: object) -> Port:
    values = dict(
        id=f"0a1b2c3d-0000-0000-0000-0000000000{last:02d}",
        network_id="n",
        network_name="net",
        instance_uuid="i",
        mac=f"fa:16:3e:00:00:{last:02d}",
        addresses=(FixedIpv4(ip=f"10.0.0.{last}", prefix_length=24),),
        rules=rules,
    )
    return Port(**{**values, **more})


def view(*ports: Port, **more: object) -> NetworkView:
    values = dict(
        id="11111111-2222",
        name="net",
        revision=1,
        vni=7,
        subnets=(Subnet(cidr="10.0.0.0/24", gateway="10.0.0.1"),),
        gateway_mac="fa:16:3e:00:ff:01",
        mtu=1400,
        ports=ports,
    )
    return NetworkView(**{**values, **more})


@pytest.mark.parametrize(
    "rule, line",
    [
        (dict(), "return"),
        (dict(protocol="tcp"), "meta l4proto 6 return"),
        (dict(protocol="tcp", port_min=22, port_max=22), "meta l4proto 6 th dport 22 return"),
        (dict(protocol="17", port_min=1, port_max=99), "meta l4proto 17 th dport 1-99 return"),
        (dict(protocol="17", port_min=1, port_max=99, reply=True), "meta l4proto 17 th sport 1-99 return"),
        (dict(protocol="icmp"), "meta l4proto 1 return"),
        (dict(protocol="icmp", port_min=8, port_max=0), "icmp type 8 icmp code 0 return"),
        (dict(protocol="icmp", port_min=8, port_max=0, reply=True), "icmp type 0 return"),
        (dict(protocol="icmp", port_min=128, ethertype="IPv6"), "ether type ip6 icmpv6 type 128 return"),
        (dict(protocol="vrrp"), "meta l4proto 112 return"),
        (dict(protocol="47"), "meta l4proto 47 return"),
        (dict(any_remote=False, remotes=("10.0.0.7",)), "ip saddr 10.0.0.7/32 return"),
        (dict(direction="egress", any_remote=False, remotes=("10.0.0.7",)), "ip daddr 10.0.0.7/32 return"),
        (dict(any_remote=False, remotes=("10.0.0.0/8", "10.1.0.0/16")), "ip saddr 10.0.0.0/8 return"),
    ],
)
def test_a_rule_becomes_one_line(rule, line):
    assert allowed(**rule) == [line]


@pytest.mark.parametrize(
    "rule",
    [
        dict(protocol="icmp", port_min=3, reply=True),
        dict(any_remote=False, remotes=()),
        dict(any_remote=False, remotes=("fd00::/8",)),
        dict(protocol="no-such-protocol"),
        dict(protocol="300"),
        dict(protocol="\u00b2"),
        dict(protocol="icmp", port_min=300),
        dict(protocol="icmp", port_min=8, port_max=256),
        dict(protocol="tcp", port_min=9, port_max=3),
    ],
)
def test_a_rule_that_matches_nothing_here_opens_nothing(rule):
    assert allowed(**rule) == []


def test_tables_carry_the_clusters_name_and_nothing_carried_means_no_tables():
    assert nft.table_name("C1a5-e2f0") == "nova0_c1a5e2f0"
    text = nft.whole("nova0_c1a5e2f0", ruleset([]))
    assert "delete table ip nova0_c1a5e2f0" in text and "chain" not in text


def test_what_may_leave_is_said_in_one_place():
    """The chain "leaving" is where guest_nat is decided, after what is never let out."""

    def leaving(choice: str) -> str:
        return "\n".join(packets.table([], [], packets.Ways(choice)).chains["leaving"])

    assert "daddr @members" in leaving(packets.INTERNET) and "daddr @members" not in leaving(packets.ALL)
    assert "@insides" in leaving(packets.NONE) and "@insides" not in leaving(packets.ALL)
    assert all("udp dport 4789 drop" in leaving(choice) for choice in (packets.ALL, packets.INTERNET, packets.NONE))


def test_ports_of_the_same_rules_share_their_chains():
    rules = (Rule(direction="ingress", protocol="tcp"),)
    chains = frames.of_network(
        view(*(port(*rules, id=f"{last:032x}"[::-1], last=last) for last in range(5, 50)))
    ).chains
    assert sum(name.startswith(("send_", "receive_")) for name in chains) == 4


@pytest.mark.root
def test_changes_lead_nft_to_what_the_whole_text_makes():
    """From each of several states to the next."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    kinds = [dict(), dict(protocol="tcp", port_min=22, port_max=80), dict(protocol="icmp", port_min=8, port_max=0)]
    kinds += [dict(any_remote=False, remotes=("10.0.0.7", "10.2.0.0/16")), dict(protocol="gre", direction="egress")]
    every = [Rule(**{"direction": "ingress", **kind}) for kind in kinds]

    def named(*remotes: str) -> Rule:
        return Rule(direction="ingress", any_remote=False, remote_id="9" * 32, remotes=remotes)

    free, other = port(id="b" * 32, last=6, port_security=False), view(id="33333333-4444", subnets=())
    states = [
        [view(port(*every), free)],
        [view(port(*every[1:], named("10.0.0.7", "10.2.0.0/16"))), other],
        [view(port(named("10.0.0.8", "10.2.0.0/15"), stateful=False), free)],
        [view(port(*every[:2]), port(id="c" * 32, last=7))],
        [view(port(id="c" * 32, last=7))],
        [other],
    ]

    def listed(*texts: str) -> list[str]:
        script = "".join(f"nft -f - <<'END' || exit\n{text}END\n" for text in texts) + "nft list ruleset"
        done = subprocess.run(["unshare", "-n", "sh"], input=script, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return sorted(re.split(r"[\s,]+", done.stdout))

    made = [
        ruleset([packets.Carried(one, n, ("169.254.0.2", f"169.254.0.{n}")) for n, one in enumerate(views)])
        for views in states
    ]
    for old, new in itertools.pairwise(made):
        assert listed(nft.whole("t", old), nft.changes("t", old, new)) == listed(nft.whole("t", new))
        assert nft.changes("t", new, new) == ""
    listed(*(nft.whole("t", namespaces.of_gateway(one)) for one in states[1]))


FOREIGN = """
import subprocess
from nova0.drivers.findings import Look
from nova0.cli.checks import firewall
from nova0.config import CONF
from pathlib import Path
CONF([])
look = Look(state_path=Path("/nonexistent"))
print(firewall.check(look)[0].level)
rules = "add table ip theirs; add chain ip theirs f { type filter hook forward priority 0; policy drop; }"
subprocess.run(["nft", rules], check=True)
print(firewall.check(look)[0])
"""


@pytest.mark.root
def test_another_firewall_that_drops_what_is_forwarded_is_told():
    done = subprocess.run(["unshare", "-n", sys.executable, "-c", FOREIGN], capture_output=True, text=True)
    nothing, told = done.stdout.splitlines()
    assert nothing == "ok" and "IPv4 on guest" in told and "IPv6" not in told and "--fix" in told, done.stderr


def test_a_view_that_was_kept_with_one_subnet_as_its_own_fields_is_read():
    today = view(id="11111111-2222-4333-8444-555555555555")
    before = msgspec.to_builtins(today)
    before |= before.pop("subnets")[0]
    assert kept_view(msgspec.json.encode(before)) == today == kept_view(msgspec.json.encode(today))


def many_ports(count, rules):
    """Return a view whose ports have equal rules, which are not one object."""
    ids = dict(network_id="11111111-2222-4333-8444-555555555555", instance_uuid="11111111-2222-4333-8444-666666666666")
    opened = [Rule(direction="ingress", protocol="tcp", port_min=1000 + number) for number in range(rules)]
    ports = (port(*opened, last=n, id=f"{n:08x}-0000-4000-8000-000000000000", **ids) for n in range(10, 10 + count))
    return view(*ports, id=ids["network_id"])


def test_the_text_for_a_changed_rule_does_not_depend_on_the_number_of_ports():
    def change(count):
        old, new = (
            ruleset([packets.Carried(many_ports(count, rules), 1, ("169.254.0.2", "169.254.0.1"))]) for rules in (9, 10)
        )
        return nft.changes("t", old, new)

    assert "dport 1009" in change(1) and change(50) == change(1)


def test_a_stored_view_has_each_set_of_rules_once():
    today = many_ports(50, 10)
    stored = msgspec.json.encode(in_piece(today))
    assert stored.count(b":1009,") == 1
    assert kept_view(stored) == today == kept_view(msgspec.json.encode(today))
    with pytest.raises(msgspec.DecodeError, match="unknown rule set"):
        kept_view(stored.replace(b'"of_ports":[0', b'"of_ports":[7'))
