"""`nova0 vpn` and an encrypted underlay in a whole cloud: two hosts with fake servers on real networks."""

from __future__ import annotations

import json
import os
import re
import signal

import pytest

from tests.vm.hosts import run
from tests.vm.test_three_hosts import Lab
from tests.vm.wireguard import Capture, Client, processes
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]


@pytest.fixture
def lab(switch, tmp_path):
    made = Lab(switch, None, tmp_path, hosts=2)
    made.options = {"NOVA0_NETWORK_DRIVER": "linux", "NOVA0_ENCRYPT_UNDERLAY": "true"}
    try:
        first = made.nova0("lab1", "up", "--daemon", "--fake", "--host", "lab1", timeout_s=120)
        token = (re.search(r"nova0 join - <<< (\S+)", first) or re.search(r"(\S+)\s*\Z", made.nova0("lab1", "token")))[
            1
        ]
        joined = made._run("lab2", ("join", "-", "--daemon", "--fake", "--host", "lab2"), 60, token)
        assert joined.returncode == 0, joined.stderr
        yield made
    finally:
        made.end()
    for host in made.hosts.values():
        assert (
            processes(host) == []
            and "n0" not in host.run("ip", "-br", "link")
            and not host.run("nft", "list", "tables")
        )


def stand_in(lab: Lab, outside) -> str:
    """`outside` takes the place of a server's guest on lab2, by a second card; its address."""
    lab.nova0("lab1", "drain", "lab1")
    lab.nova0("lab1", "launch", "tiny", "web", "--no-wait")
    wait_until(lambda: lab.servers()["web"]["status"] == "ACTIVE", "it is built", timeout_s=90)
    host = lab.hosts["lab2"]
    [view] = [json.loads(path.read_text())["view"] for path in host.state_dir.glob("networks/*/view.json")]
    [port], [tap] = view["ports"], [one for one in json.loads(host.run("ip", "-j", "link")) if "n0t" in one["ifname"]]
    assert view["mtu"] == 1370
    name, address = tap["ifname"], port["addresses"][0]["ip"]
    steps = [f"link del {name}", f"link add {name} type veth peer eth0 netns {outside.namespace}"]
    steps.append(f'link set {name} alias "{tap["ifalias"]}" master {tap["master"]} mtu 1370 up')
    run("ip", "-n", host.namespace, "-batch", "-", given="\n".join(steps))
    outside.run("ip", "link", "set", "eth0", "address", port["mac"], "up")
    outside.run("ip", "addr", "add", f"{address}/24", "dev", "eth0")
    return address


@pytest.mark.covers("S098", "S304")
def test_from_the_command_to_a_guest_on_another_host(lab, switch, tmp_path, request):
    lab1, outside, file = lab.first, switch.host(), tmp_path / "laptop.conf"
    guest = stand_in(lab, switch.host())
    assert "wg-quick up" in lab.nova0("lab1", "vpn", "demo", "--client", "laptop", "--output", str(file))
    assert file.stat().st_mode & 0o777 == 0o600 and "PrivateKey" in run("wg-quick", "strip", str(file))
    laptop = Client(outside, file.read_text())
    request.addfinalizer(laptop.close)
    phone = Client(outside, lab.nova0("lab1", "vpn", "--client", "phone", "--output", "-"))
    request.addfinalizer(phone.close)
    with Capture(switch, tmp_path / "wire") as wire:
        assert laptop.pings_soon(guest) and phone.pings_soon(guest) and not laptop.pings(lab1.address)
    assert wire.count("udp port 51820") and not wire.count("udp port 4789")
    keys = [
        file.read_text().split("PrivateKey = ")[1].split()[0],
        next(lab1.state_dir.glob("networks/*/key")).read_text(),
    ]
    holders = run("grep", "-rlF", "-D", "skip", "-f", "-", str(lab1.state_dir), given="\n".join(keys)).split()
    assert [os.path.basename(path) for path in holders] == ["key"]
    assert "already exists" in lab.refusal("lab1", "vpn", "--output", str(file))
    assert "not your project" in lab.refusal("lab1", "vpn", "admin")
    for name in lab.hosts:
        findings = json.loads(lab.nova0(name, "doctor", "--json", check=False))
        assert [one["level"] for one in findings if one["subject"] == "tunnels"] == ["ok"]

    lab.nova0("lab1", "vpn", "--revoke", "laptop")
    assert not laptop.pings(guest) and phone.pings(guest)
    [listed] = json.loads(lab.nova0("lab1", "vpn", "--list", "--json"))
    assert (listed["status"], [one["name"] for one in listed["clients"]]) == ("ACTIVE", ["phone"])

    controller = lab.pid("lab1", "controller")
    os.kill(controller, signal.SIGSTOP)
    try:
        os.kill(agent := lab.pid("lab1"), signal.SIGKILL)
        assert phone.pings(guest)
    finally:
        os.kill(controller, signal.SIGCONT)
    wait_until(
        lambda: (lab1.state_dir / "run/host.json").exists() and lab.pid("lab1") != agent,
        "the agent is back",
        timeout_s=90,
    )
    assert phone.pings_soon(guest)

    lab.nova0("lab1", "vpn", "--delete")
    wait_until(lambda: not list(lab1.state_dir.glob("networks/*/key")), "the server is gone")
    assert not phone.pings(guest)
    name = lab1.run("sh", "-c", "cd /sys/class/net; echo n0w*").strip()
    assert "peer" in lab1.run("wg", "show", name)
    lab.nova0("lab1", "evict", "lab2", "--yes")
    wait_until(lambda: "peer" not in lab1.run("wg", "show", name), "the evicted host is no peer")
