"""VPN servers and the encrypted underlay of the network driver, by real packets."""

from __future__ import annotations

import base64
import socket
import uuid

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from msgspec.structs import replace

from nova0.cli.cloud import vpns as cli
from nova0.host.network.dnsmasq import Dhcp
from nova0.host.network.linux import LinuxNetworkDriver
from nova0.host.network.wireguard import device
from nova0.host.network.wireguard.underlay import Underlay, tunnel_address
from nova0.objects.errors import NetworkError
from nova0.objects.host import UnderlayPeer, VpnClient, VpnView
from tests.vm.hosts import run
from tests.vm.networks import CLUSTER, PING, NetworkDrivers, network_driver, tcp
from tests.vm.talk import Connection, serves
from tests.vm.test_routers import EXTERNAL, WORLD, Lab, way_out
from tests.vm.wireguard import Capture, Client, lose_device, processes

pytestmark = pytest.mark.root
PORT, SECRET = 51821, b"nobody-reads-me!"


class Vpn:
    """One server on the first host, as the store would have it."""

    def __init__(self, cloud: NetworkDrivers, outside) -> None:
        self.cloud, self.host, self.outside, self.clients = cloud, cloud.hosts[0], outside, []
        self.network = cloud.network(61)
        self.port = self.network.port(self.host, 9)
        cloud.apply(self.network)
        ids = dict(id=str(uuid.uuid4()), network_id=self.network.id, port_id=self.port.id)
        self.view = VpnView(**ids, revision=0, listen_port=PORT)

    @property
    def driver(self) -> LinuxNetworkDriver:
        return self.cloud.network_drivers[self.host]

    def set(self, **values):
        self.view = replace(self.view, revision=self.view.revision + 1, **values)
        with self.host.inside():
            [state] = self.driver.run_vpns([self.view])
        return state

    def client(self) -> Client:
        key, address = X25519PrivateKey.generate(), f"100.127.255.{len(self.clients) + 1}"
        public = base64.b64encode(key.public_key().public_bytes_raw()).decode()
        state = self.set(clients=(*self.view.clients, VpnClient(public_key=public, address=address)))
        assert not state.error
        shown = {"mtu": self.network.mtu, "public_key": state.public_key, "routes": [self.network.cidr]}
        self.clients.append(Client(self.outside, cli._config(key, {"address": address}, shown, self.endpoint)))
        return self.clients[-1]

    @property
    def endpoint(self) -> str:
        return f"{self.host.address}:{PORT}"

    def restart(self) -> None:
        self.driver.close()
        self.cloud.network_drivers[self.host] = network_driver(self.host)


@pytest.fixture(scope="module")
def outside(switch, two_hosts):
    return switch.host()


@pytest.fixture
def vpn(cloud, outside):
    made = Vpn(cloud, outside)
    yield made
    for client in made.clients:
        client.close()
    with made.host.inside():
        assert made.driver.run_vpns([]) == []
    assert processes(made.host) == [] and not (made.host.state_dir / "networks" / made.view.id).exists()


@pytest.mark.covers("S098", "S304")
def test_a_client_file_reaches_the_projects_network_and_nothing_else_until_it_is_revoked(cloud, vpn):
    lab1, lab2 = cloud.hosts
    near = cloud.boot(vpn.network, lab1, 5, PING)
    far = cloud.boot(vpn.network, lab2, 6, PING, tcp(80, vpn.port.ip))
    closed = cloud.boot(vpn.network, lab2, 7)
    twin = cloud.boot(cloud.network(62, first=vpn.network.first), lab1, 8, PING)
    other = cloud.boot(cloud.network(63), lab1, 5, PING)
    serves(far, 80)
    laptop, phone = vpn.client(), vpn.client()
    assert laptop.pings_soon(far.port.ip) and phone.pings_soon(far.port.ip)
    guests = [guest.port.ip for guest in (near, far, closed, twin, other)]
    beyond = [lab1.address, lab2.address, WORLD, "169.254.169.254", phone.address.removesuffix("/32")]
    assert laptop.reached(*guests, *beyond) == {near.port.ip, far.port.ip}
    assert laptop.pings(far.port.ip, "-s", "3000")
    revoked, kept = Connection(laptop, far.port.ip, 80), Connection(phone, far.port.ip, 80)
    assert revoked.seen_as() == kept.seen_as() == vpn.port.ip
    vpn.set(clients=vpn.view.clients[1:])
    assert kept.seen_as(10) == vpn.port.ip and not revoked.seen_as(0.5)
    with lab1.inside():
        vpn.driver.run_vpns([])
    assert not kept.seen_as(0.5) and f":{PORT} " not in lab1.run("ss", "-uan")
    revoked.close()
    kept.close()


def test_a_vpn_outlives_its_agent_is_mended_and_has_its_key_again_after_a_reboot(cloud, vpn):
    host, guest = vpn.host, cloud.boot(vpn.network, cloud.hosts[1], 5, PING, tcp(80))
    folder = host.state_dir / "networks" / vpn.view.id
    serves(guest, 80)
    laptop = vpn.client()
    assert laptop.pings_soon(guest.port.ip) and (folder / "key").stat().st_mode & 0o777 == 0o600
    link, key = Connection(laptop, guest.port.ip, 80), vpn.set().public_key
    vpn.driver.close()
    assert link.seen_as() == vpn.port.ip
    vpn.restart()
    assert link.seen_as(10) == vpn.port.ip and vpn.driver.vpn_networks() == {vpn.network.id}
    link.close()
    host.run("ip", "link", "del", vpn.port.tap)
    with host.inside():
        vpn.driver.tend()
    assert laptop.pings_soon(guest.port.ip)

    vpn.driver.close()
    lose_device(host, "n0v" + vpn.view.id.replace("-", "")[:11], within=vpn.view.id)
    for one in (vpn.view.id, vpn.network.id):
        Dhcp(host.name, host.state_dir / "networks" / one).end()
    host.run("ip", "link", "del", vpn.network.view(host).bridge)
    vpn.restart()
    assert vpn.driver.vpn_networks() == set()  # not before the controller says who is still a client
    cloud.apply(vpn.network)
    assert vpn.set().public_key == key and vpn.client().pings_soon(guest.port.ip)
    with host.inside():
        LinuxNetworkDriver(host.name, CLUSTER, host.state_dir).sweep()
    assert processes(host) == [] and not folder.exists() and "n0" not in host.run("ip", "-br", "link")


def test_a_client_is_revoked_by_a_store_that_was_put_back(cloud, vpn):
    guest, laptop = cloud.boot(vpn.network, cloud.hosts[1], 5, PING), vpn.client()
    vpn.set(), vpn.set()
    assert laptop.pings_soon(guest.port.ip)
    vpn.view = replace(vpn.view, revision=1)
    assert vpn.set(clients=()).revision == 2 and not laptop.pings(guest.port.ip)


def test_a_vpn_that_cannot_run_says_why_and_runs_when_it_can(vpn, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(device, "PATH", "/nowhere")
        assert vpn.set().error == "lab1: wg was not found: install wireguard-tools"
    with vpn.host.inside(), socket.socket(type=socket.SOCK_DGRAM) as squatter:
        squatter.bind(("", PORT))
        assert f"UDP port {PORT}" in vpn.set().error and f"UDP port {PORT}" in vpn.driver.troubles()[0].what
    with vpn.host.inside():
        vpn.driver.tend()
    assert vpn.driver.troubles() == [] and f":{PORT} " in vpn.host.run("ss", "-uan")


class Encrypted:
    """A host as views name it when its underlay is encrypted."""

    def __init__(self, host) -> None:
        self.plain, self.address = host, tunnel_address(CLUSTER, host.name)

    def __getattr__(self, name: str):
        return getattr(self.plain, name)


@pytest.fixture
def lab(two_hosts, switch):
    made = Lab(two_hosts, switch)
    yield made
    made.close()
    for host in two_hosts:
        assert processes(host) == [] and not (host.state_dir / "underlay").exists()


def restart(lab: Lab, hosts, network, evicted=()) -> None:
    """All agents, with the option where a host is `Encrypted`; then they get the views and peers of that."""
    for its in lab.network_drivers.values():
        its.close()
    lab.hosts, lab.network_drivers = hosts, {}
    for host in hosts:
        end = (host.plain.address, 51820, lambda: evicted) if isinstance(host, Encrypted) else None
        lab.network_drivers[host] = network_driver(
            host, underlay=end and Underlay(host.name, CLUSTER, host.state_dir, *end)
        )
    ends = [UnderlayPeer(host=its.host, end=its.underlay.end) for its in lab.network_drivers.values() if its.underlay]
    lab.each(lambda its: its.underlay and its.underlay.apply(ends))
    named = {host.name: host for host in hosts}
    network.ports = {id: (named[at.name], port) for id, (at, port) in network.ports.items()}
    network.more["routing_hosts"] = tuple(host.address for host in hosts)
    lab.apply(network)
    for router in lab.routers:
        lab.set(router, gateway=way_out(hosts[0]))


def test_with_the_underlay_encrypted_no_vxlan_is_on_the_wire_or_taken_from_it(lab, switch, tmp_path):
    plain, network, evicted = lab.hosts, lab.network(71, mtu=1450), set()
    one, two = lab.boot(network, plain[0], 5, PING), lab.boot(network, plain[1], 6, PING)
    lab.router(network, gateway=way_out(plain[0]))
    lab.held_by(plain[0], EXTERNAL)

    def talk() -> Capture:
        with Capture(switch, tmp_path / "wire") as wire:
            assert one.pings_soon(two.port.ip) and two.pings_soon(WORLD)  # the second by the router's transit
            assert one.pings(two.port.ip, "-M", "do", "-s", "1422", "-p", SECRET.hex())
        return wire

    wire = talk()
    assert wire.count("udp port 4789") and SECRET in wire.file.read_bytes()

    lab1, lab2 = map(Encrypted, plain)
    restart(lab, (lab1, lab2), network, evicted)
    lab.held_by(lab1, EXTERNAL)
    wire = talk()
    assert wire.count("udp port 51820") and not wire.count("udp port 4789") and SECRET not in wire.file.read_bytes()
    assert (lab1.state_dir / "underlay/key").stat().st_mode & 0o777 == 0o600

    # the wire speaks IPv6 and leads everywhere, the device is lost: nothing goes around it, in either direction
    for namespace, name, last in ((switch.namespace, "br0", 1), (lab1.namespace, "up0", 2)):
        run("ip", "netns", "exec", namespace, "sysctl", "-qw", f"net.ipv6.conf.{name}.disable_ipv6=0")
        run("ip", "-n", namespace, "addr", "add", f"fd77::{last}/64", "dev", name, "nodad")
    lab1.run("ip", "route", "add", "default", "via", "fd77::1")
    view = network.view(lab1)
    taken = ("cat", f"/sys/class/net/{view.vxlan}/statistics/rx_packets")
    lose_device(lab1, lab1.run("sh", "-c", "cd /sys/class/net; echo n0w*").strip())
    lab1.run("ip", "addr", "add", f"{lab1.address}/128", "dev", "up0", "nodad")
    before, frame = (
        lab1.run(*taken),
        bytes([8, 0, 0, 0, 0, 0, view.vni, 0]) + bytes.fromhex("ff" * 6 + "02" * 6) + bytes(50),
    )
    with Capture(switch, tmp_path / "wire") as wire:
        send = f"import socket; socket.socket(10, 2).sendto({frame!r}, ('fd77::2', 4789))"
        run("ip", "netns", "exec", switch.namespace, "python3", "-S", "-c", send)
        assert not one.pings(two.port.ip)
    assert (
        wire.count("udp port 4789") == wire.count("src fd77::1 and udp port 4789") == 1 and lab1.run(*taken) == before
    )
    lab1.run("ip", "addr", "del", f"{lab1.address}/128", "dev", "up0")
    lab1.run("nft", "flush", "ruleset")
    lab.each(lambda its: its.tend())
    assert one.pings_soon(two.port.ip) and "_underlay" in lab1.run("nft", "list", "tables")

    evicted.add("lab2")
    lab.each(lambda its: its.tend())
    assert not two.pings(one.port.ip)

    restart(lab, plain, network)
    assert one.pings_soon(two.port.ip)


def test_without_its_programs_a_host_that_is_to_encrypt_does_not_start_and_sends_no_vxlan(two_hosts, monkeypatch):
    host = two_hosts[0]
    underlay = Underlay(host.name, CLUSTER, host.state_dir, host.address, 51820)
    monkeypatch.setattr(device, "PATH", "/nowhere")
    with pytest.raises(NetworkError, match="lab1: wg was not found: install wireguard-tools"):
        network_driver(host, underlay=underlay)
    underlay.close()
    with host.inside(), socket.socket(type=socket.SOCK_DGRAM) as sender:
        with pytest.raises(PermissionError):
            sender.sendto(b"", (WORLD, 4789))
        LinuxNetworkDriver(host.name, CLUSTER, host.state_dir).sweep()
    assert host.run("nft", "list", "tables") == ""
