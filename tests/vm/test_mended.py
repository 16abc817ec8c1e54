"""What others delete, change, rename or kill of a host's networks is as it was after one look, whatever it is."""

from __future__ import annotations

import json
import os
import signal
import time
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from nova0.host.compute.addresses import Addresses
from nova0.host.network.firewall import nft
from nova0.objects.network.topology import FixedIpv4
from tests.slowness import slowness
from tests.timing import Cost, also_timed
from tests.vm.networks import CLUSTER, PING, without_counters

pytestmark = pytest.mark.root
TABLE = nft.table_name(CLUSTER)
ON_THE_HOST = {  # what is broken -> how; {names} are those of the network
    "bridge deleted": "ip link del {bridge}",
    "bridge down": "ip link set {bridge} down",
    "bridge renamed": "ip link set {bridge} down; ip link set {bridge} name lost",
    "bridge with another MTU": "ip link set {bridge} mtu 900",
    "bridge without stateful rules": "ip link set {bridge} type bridge nf_call_iptables 0",
    "bridge with an address of the host": "ip addr add 192.168.30.77/24 dev {bridge}",
    "tap off its bridge": "ip link set {tap} nomaster",
    "tap down": "ip link set {tap} down",
    "tap renamed": "ip link set {tap} down; ip link set {tap} name lost",
    "tunnel deleted": "ip link del {vxlan}",
    "tunnel of another address": "ip link del {vxlan}; {another}; ip link set {vxlan} alias '{alias}'",
    "tunnel that floods": "ip link set {vxlan} type bridge_slave flood on",
    "tunnel without a way": "bridge fdb del {far_mac} dev {vxlan} self",
    "tunnel that answers nobody": "ip neigh del {far_ip} dev {vxlan}",
    "door deleted": "ip link del {door}",
    "door off its bridge": "ip link set {door} nomaster",
    "uplink deleted": "ip link del {uplink}",
    "uplink without its address": "ip addr flush dev {uplink}",
    "uplink without its route": "ip route flush dev {uplink}",
    "no forwarding": "sysctl -qw net.ipv4.ip_forward=0",
    "all rules flushed": "nft flush ruleset",
    "one table deleted": "nft delete table bridge {table}",
    "one chain flushed": "nft flush chain inet {table} forward",
    "one element deleted": "nft delete element inet {table} bridges '{{ \"{bridge}\" }}'",
}
INSIDE = {
    "leg deleted": "ip link del {leg}",
    "leg down": "ip link set {leg} down",
    "leg renamed": "ip link set {leg} down; ip link set {leg} name lost",
    "gateway without its address": "ip addr del 192.168.30.1/24 dev {leg}",
    "gateway without the metadata address": "ip addr del 169.254.169.254/32 dev {leg}",
    "gateway with another's MAC": "ip link set {leg} address 0a:00:00:00:00:01",
    "no route into the world": "ip route del default",
    "no route to the guests": "ip route del 192.168.30.0/24",
    "a route that leads astray": "ip route add 10.77.0.0/24 via 192.168.30.99",
    "gateway that does not forward": "sysctl -qw net.ipv4.ip_forward=0",
    "gateway's rules flushed": "nft flush ruleset",
    "one chain of the gateway flushed": "nft flush chain inet nova0 forward",
}


def picture(host, network) -> dict[str, str]:
    """All of a host's network that its commands tell, without what changes with each new device."""
    found = {}
    ways = {"host": host.run, "inside": lambda *words: host.within(network.id, *words)}
    for where, ask in ways.items():
        for link in json.loads(ask("ip", "-j", "-d", "addr", "show")):
            about = link.get("linkinfo", {})
            settings = about.get("info_data", {}) | about.get("info_slave_data", {})
            kept = ("local", "port", "nf_call_iptables", "stp_state", "learning", "flood", "mcast_flood")
            addresses = sorted(one["local"] for one in link["addr_info"] if one["family"] == "inet")
            mac = link["address"] if link["ifname"][:3] in ("n0b", "n0g") else ""
            found[f"{where} {link['ifname']}"] = str(
                [link["mtu"], link.get("master"), "UP" in link["flags"], link.get("ifalias"), mac, addresses]
                + [settings.get(name) for name in kept]
            )
        routes = json.loads(ask("ip", "-j", "route", "show"))
        found[f"{where} routes"] = str(sorted((one["dst"], one.get("gateway"), one["dev"]) for one in routes))
        found[f"{where} rules"] = without_counters(ask("nft", "-s", "list", "ruleset"))
        found[f"{where} forwards"] = ask("cat", "/proc/sys/net/ipv4/ip_forward")
    entries = json.loads(host.run("bridge", "-j", "fdb", "show"))
    found["entries"] = str(sorted((one["mac"], one["ifname"], one["dst"]) for one in entries if "dst" in one))
    found["answers"] = host.run("ip", "neigh", "show", "nud", "permanent")
    return found


def runs(pid: int) -> bool:
    """Neither ended nor halted."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] in "RSD"
    except OSError:
        return False


@pytest.fixture
def broken(cloud):
    """A network with a guest on each host; `mended(how)`: whether one look makes whole what a command broke."""
    lab1, lab2 = cloud.hosts
    network = cloud.network(30)
    guest, far = cloud.boot(network, lab1, 5, PING), cloud.boot(network, lab2, 6, PING)
    view, its = network.view(lab1), cloud.network_drivers[lab1]
    names = {name: getattr(view, name) for name in ("bridge", "vxlan", "door", "uplink", "leg")}
    alias = f"nova0 {CLUSTER} tunnel {network.id}"
    names |= {"tap": guest.port.tap, "far_mac": far.port.mac, "far_ip": far.port.ip, "table": TABLE, "alias": alias}
    names["another"] = f"ip link add {view.vxlan} type vxlan id 30 local 10.9.9.9 dstport 4789"

    def look() -> bool:
        with lab1.inside():
            return its.tend()

    look()
    whole = picture(lab1, network)

    def mended(what: str, how: str, inside: bool) -> None:
        words = ("sh", "-c", how.format(**names))
        _ = lab1.within(network.id, *words) if inside else lab1.run(*words)
        assert picture(lab1, network) != whole, f"{what}: the test breaks nothing"
        look()
        now = picture(lab1, network)
        different = {name: (whole.get(name), now.get(name)) for name in whole | now if whole.get(name) != now.get(name)}
        assert not different, f"{what}: {different}"

    def works() -> None:
        guest.run("ip", "addr", "flush", "dev", "eth0")
        assert guest.dhcp()
        assert guest.pings_soon("10.77.0.1") and guest.pings_soon(far.port.ip)

    yield SimpleNamespace(mended=mended, look=look, its=its, network=network, works=works)


@pytest.mark.full
def test_whatever_others_break_is_as_it_was_after_one_look(broken):
    for breaks, inside in ((ON_THE_HOST, False), (INSIDE, True)):
        for what, how in breaks.items():
            broken.mended(what, how, inside)
        broken.works()
    for number in (signal.SIGKILL, signal.SIGSTOP):
        pid = broken.its._dhcp(broken.network.id).pid()
        os.kill(pid, number)
        while runs(pid):
            time.sleep(0.01)  # a busy kernel takes a moment, and nobody tells
        broken.look()
        broken.works()


@also_timed
def test_a_host_where_nothing_happens_costs_nothing(broken, timed):
    look = broken.look
    while look():
        pass
    began = time.process_time()
    with Cost(timed) as cost:
        for _ in range(100):
            assert not look()
    took = ((time.process_time() - began) / slowness() if timed else cost.seconds) / 100
    print(f"\none look: {1e6 * took:.0f} us")
    assert took < 0.003  # 0.1 % of a core, every three seconds


@pytest.mark.full
def test_who_has_an_address_answers_for_it_whatever_its_rules(cloud):
    lab1, _ = cloud.hosts
    guest = cloud.boot(cloud.network(36), lab1, 5)
    nobody = msgspec.structs.replace(guest.port, addresses=(FixedIpv4(ip="192.168.36.99", prefix_length=24),))
    namespace = cloud.network_drivers[lab1].namespace(guest.port.network_id)
    asked = Addresses(SimpleNamespace(networks=SimpleNamespace(socket=lambda network_id: namespace.socket())))
    assert asked._answers(guest.port) and not asked._answers(nobody)
