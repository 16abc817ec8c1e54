"""What address others are told, on machines (namespaces) with the addresses that labs have: a real join."""

from __future__ import annotations

import json
import os
import shutil
import subprocess

import pytest

from nova0.mesh.trust import tokens
from tests.mesh.namespaces import ip, make_host, remove
from tests.unit.cli.test_up import NOVA0, Box

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0 or shutil.which("ip") is None, reason="needs root and iproute2"),
]
NET = "10.249.79"


class Apart(Box):
    """A machine of its own: a network namespace, in which nothing but what is typed there runs."""

    def __init__(self, folder, name, namespace):
        super().__init__(folder, name)
        self.namespace = namespace
        del self.environment["NOVA0_MY_IP"], self.environment["NOVA0_MESH__DOOR_PORT"]

    def run(self, *words, code=0, typed="", **more):
        done = subprocess.run(
            ["ip", "netns", "exec", self.namespace, *NOVA0, *words],
            env={**self.environment, **more}, cwd=self.folder, input=typed, capture_output=True, text=True, timeout=90,
        )  # fmt: skip
        assert code is None or done.returncode == code, f"{words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done


@pytest.fixture
def lab(tmp_path):
    """Two machines on a switch without a router; `make(*addresses)` gives each its own (maybe none)."""
    tag, made = f"u{os.getpid() % 10000}", []
    ip("link", "add", f"{tag}br", "type", "bridge", "mcast_snooping", "0")
    ip("link", "set", f"{tag}br", "up")

    def make(*addresses):
        for address in addresses:
            number = len(made)
            made.append(Apart(tmp_path / f"box{number}", f"box{number}", f"{tag}n{number}"))
            make_host(f"{tag}n{number}", f"{tag}v{number}", f"{tag}br")
            if address:
                flags = ["nodad"] if ":" in address else []
                ip("-n", f"{tag}n{number}", "addr", "add", address, "dev", "eth0", *flags)
            else:
                ip("-n", f"{tag}n{number}", "link", "set", "eth0", "down")
        return made

    yield make
    for one in reversed(made):
        one.away()
    remove([f"{tag}n{number}" for number in range(len(made))], [f"{tag}br"])


def told(token: str) -> str:
    return tokens.parse(token).seeds[0].address


def up_on_both(one, other):
    rows = {row["node"]: row["status"] for row in one.json("agents")}
    return rows.get(f"{one.name}/controller") == "up" and rows.get(f"{other.name}/host") == "up"


@pytest.mark.covers("S027")
@pytest.mark.parametrize("net", [f"{NET}.%d/24", "fd00:79::%d/64"])
@pytest.mark.full
def test_a_box_joins_by_the_line_that_up_prints_where_there_is_no_router(lab, net):
    first, second = lab(net % 1, net % 2)
    token = first.up("--no-seed").stdout.split()[-1]
    assert told(token) == (net % 1).partition("/")[0]
    second.run("join", "-", "--fake", "--daemon", "--host", "box1", typed=token)
    first.wait(lambda: up_on_both(first, second))


def test_a_machine_with_loopback_alone_is_told_so(lab):
    (one,) = lab("")
    said = one.up("--no-seed").stdout
    assert said.count("only a loopback address") == 1 and "my_ip" in said
    assert "nova0 join" not in said
    assert "loopback" in one.run("token").stderr


@pytest.mark.full
def test_the_token_names_what_the_controller_tells_others_and_join_can_name_another_door(lab):
    first, second = lab(f"{NET}.1/24", f"{NET}.2/24")
    first.up("--no-seed", NOVA0_MY_IP="198.51.100.7")  # what others reach it at, from elsewhere
    token = first.json("token", "--uses", "2")["token"]
    assert told(token) == "198.51.100.7"
    wrong = second.run("join", "-", "--fake", "--controller", "a:b:c", code=2, typed=token).stderr
    assert "--controller" in wrong and "a:b:c" in wrong
    assert not second.state.exists()
    second.run("join", "-", "--fake", "--daemon", "--host", "box1", "--controller", f"{NET}.1", typed=token)
    second.wait(lambda: {row["node"]: row["status"] for row in second.json("agents")}.get("box0/controller") == "up")
    assert json.loads((second.state / "role.json").read_text())["environment"]["NOVA0_MESH__JOIN"] == f"{NET}.1:7740"
    second.run("down")
    second.run("up", "--daemon")
    second.wait(lambda: {row["node"]: row["status"] for row in second.json("agents")}.get("box0/controller") == "up")


DROP = (
    "add table inet m; add chain inet m o { type filter hook output priority 0; }; "
    "add rule inet m o udp dport 5353 drop"
)


@pytest.mark.skipif(shutil.which("nft") is None, reason="needs nft, for a firewall")
@pytest.mark.full
def test_a_firewall_that_drops_mdns_is_a_warning_and_a_second_box_joins(lab):
    first, second = lab(f"{NET}.1/24", f"{NET}.2/24")
    for one in (first, second):
        one.environment["NOVA0_MESH__MDNS"] = "true"
        subprocess.run(["ip", "netns", "exec", one.namespace, "nft", DROP], check=True)
    said = first.up("--no-seed")
    assert "mDNS cannot be sent here" in said.stderr and "5353" in said.stderr
    joined = second.run("join", "-", "--fake", "--daemon", "--host", "box1", typed=said.stdout.split()[-1])
    assert "mDNS cannot be sent here" in joined.stderr
    first.wait(lambda: up_on_both(first, second))
    found = {finding["subject"]: finding for finding in json.loads(first.run("doctor", "--json", code=None).stdout)}
    assert found["multicast"]["level"] == "warning"


@pytest.mark.full
def test_doctor_finds_no_fault_with_multicast_where_there_is_only_no_router(lab):
    (one,) = lab(f"{NET}.1/24")
    found = {finding["subject"]: finding for finding in json.loads(one.run("doctor", "--json", code=None).stdout)}
    assert found["multicast"]["level"] == "ok"
