"""A load balancer between stand-in guests. Members and clients run in this process, with sockets in the guests."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
from collections import Counter
from contextlib import closing, suppress
from uuid import uuid4

import msgspec
from gevent.pool import Group
from msgspec.structs import replace

from nova0.host.balancers import inventory
from nova0.objects.network.balancers import BalancerState, BalancerView, HealthMonitor, Listener, Member, MemberPool
from nova0.objects.network.topology import Rule
from tests.vm.hosts import Host
from tests.vm.networks import network_driver
from tests.waiting import wait_until

OPEN = (Rule(direction="ingress"), Rule(direction="ingress", ethertype="IPv6"))


def socket_in(place, address: str, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """Return a socket of an address's family in the namespace of a guest, a host or the switch."""
    with Host.inside(place):
        return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)


class Backend:
    """Answers HTTP with a JSON description of the request, and a datagram with its name."""

    def __init__(self, place, address: str, name: str, tls: ssl.SSLContext | None = None) -> None:
        self.place, self.address, self.name, self.tls = place, address, name, tls
        self.id, self.port, self.status, self.requests = str(uuid4()), 0, 200, []
        self.cookie = "session"
        self._greenlets = Group()
        self.start()

    def start(self) -> None:
        self._tcp, self._udp = (
            socket_in(self.place, self.address, one) for one in (socket.SOCK_STREAM, socket.SOCK_DGRAM)
        )
        for link in (self._tcp, self._udp):
            link.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            link.setsockopt(socket.IPPROTO_IP, 15, 1)  # This is IP_FREEBIND.
            link.bind((self.address, self.port))
            self.port = link.getsockname()[1]
        self._tcp.listen(128)
        self._greenlets.spawn(self._accept)
        self._greenlets.spawn(self._answer_datagrams)

    def stop(self) -> None:
        self._greenlets.kill()
        self._tcp.close()
        self._udp.close()

    def member(self, **values) -> Member:
        return Member(**{"id": self.id, "address": self.address, "protocol_port": self.port} | values)

    def _answer_datagrams(self) -> None:
        while True:
            sender = self._udp.recvfrom(100)[1]
            self.requests.append({"line": "UDP"})
            self._udp.sendto(self.name.encode(), sender)

    def _accept(self) -> None:
        while True:
            self._greenlets.spawn(self._serve, self._tcp.accept()[0])

    def _serve(self, plain: socket.socket) -> None:
        with (
            suppress(OSError),
            self.tls.wrap_socket(plain, server_side=True) if self.tls else plain as link,
            link.makefile("rb") as stream,
        ):
            proxy = ""
            while line := stream.readline().decode("latin-1"):
                if line.startswith("PROXY "):
                    proxy = f"v1 {line.split()[2]}"
                elif line == "\r\n":
                    addresses = stream.read(int.from_bytes(stream.read(14)[-2:]))
                    proxy = "v2 " + ".".join(map(str, addresses[:4]))
                else:
                    headers = {key.lower(): value for key, value in http.client.parse_headers(stream).items()}
                    self.requests.append({"name": self.name, "line": line.strip(), "proxy": proxy, **headers})
                    body = json.dumps(self.requests[-1])
                    head = f"Content-Length: {len(body)}\r\nSet-Cookie: {self.cookie}={self.name}"
                    link.sendall(f"HTTP/1.1 {self.status} OK\r\n{head}\r\n\r\n{body}".encode())


def a_pool(*members: Backend | Member, protocol: str = "HTTP", **values) -> MemberPool:
    members = tuple(one if isinstance(one, Member) else one.member() for one in members)
    return MemberPool(id=str(uuid4()), protocol=protocol, members=members, **values)


def a_listener(pool: MemberPool | None, port: int = 80, protocol: str = "", **values) -> Listener:
    protocol = protocol or pool.protocol
    return Listener(id=str(uuid4()), protocol=protocol, protocol_port=port, default_pool_id=pool and pool.id, **values)


def a_monitor(kind: str, **values) -> HealthMonitor:
    return HealthMonitor(**{"type": kind, "delay": 0, "timeout": 2, "max_retries": 1, "max_retries_down": 1} | values)


def request(link: socket.socket, path: str = "/", headers: dict[str, str] | None = None) -> http.client.HTTPResponse:
    """Send a request on an open connection. The response's `seen` is the backend's description of the request."""
    lines = "".join(f"{key}: {value}\r\n" for key, value in ({"Host": "lb"} | (headers or {})).items())
    link.sendall(f"GET {path} HTTP/1.1\r\n{lines}\r\n".encode())
    with http.client.HTTPResponse(link) as response:
        response.begin()
        response.body = response.read()
    response.seen = json.loads(response.body) if response.body.startswith(b"{") else {}
    return response


def exchange(flow: socket.socket) -> str:
    """Send a datagram and return the name of the backend that answers."""
    flow.send(b"hello")
    return flow.recv(100).decode()


class Balanced:
    """A load balancer on the first host. `client` is the default place of its clients."""

    def __init__(self, cloud, client, *networks, last: int = 9) -> None:
        self.cloud, self.host, self.client, self.networks = cloud, cloud.hosts[0], client, networks
        self.ports = [network.port(self.host, last, *OPEN) for network in networks]
        for network in networks:
            cloud.apply(network)
        self.vip, self._backends = self.ports[0].ip, []
        vips, port_ids = self.ports[0].ipv4 + self.ports[0].ipv6, tuple(port.id for port in self.ports)
        self.view = BalancerView(id=str(uuid4()), revision=0, port_ids=port_ids, vips=vips, max_connections=1000)
        self.balancer = inventory.create(self.view.id, cloud.network_drivers[self.host].host_networks())

    @property
    def slot(self):
        return self.balancer._slot

    def pids(self) -> list[int]:
        return self.slot.daemon.pids()

    def backends(self, place, names: str = "ab", address: str = "", **more) -> list[Backend]:
        self._backends += (made := [Backend(place, address or place.port.ip, name, **more) for name in names])
        return made

    def attempt(self, *parts: Listener | MemberPool, **values) -> BalancerState:
        """Apply a new revision that has exactly these parts, after the validation that the mesh performs."""
        listeners, pools = ([one for one in parts if isinstance(one, kind)] for kind in (Listener, MemberPool))
        view = replace(self.view, revision=self.view.revision + 1, listeners=listeners, pools=pools, **values)
        self.balancer.view = self.view = msgspec.convert(msgspec.to_builtins(view), BalancerView)
        return self.state()

    def set(self, *parts: Listener | MemberPool, **values) -> BalancerState:
        state = self.attempt(*parts, **values)
        assert (state.error, state.revision) == ("", self.view.revision)
        return state

    def serve(self, pool: MemberPool, **values) -> Listener:
        self.set(listener := a_listener(pool, **values), pool)
        return listener

    def state(self) -> BalancerState:
        with self.host.inside():
            return self.balancer.reconcile()

    def wait_for_health(self, expected: dict) -> None:
        wait_until(lambda: self.state().healthy == {one.id: value for one, value in expected.items()}, self.state, 30)

    def restart_agent(self) -> None:
        self.balancer.close()
        self.cloud.network_drivers[self.host].close()
        driver = self.cloud.network_drivers[self.host] = network_driver(self.host)
        assert self.view.id in inventory.running_ids(driver.host_networks())
        with self.host.inside():
            self.balancer = inventory.create(self.view.id, driver.host_networks())

    def connect(self, port: int = 80, *, place=None, address: str = "", udp: bool = False, timeout_s: float = 20):
        link = socket_in(place or self.client, address or self.vip, socket.SOCK_DGRAM if udp else socket.SOCK_STREAM)
        try:
            link.settimeout(timeout_s)
            link.connect((address or self.vip, port))
        except OSError:
            link.close()
            raise
        return link

    def get(self, path: str = "/", headers: dict[str, str] | None = None, **where) -> http.client.HTTPResponse:
        with closing(self.connect(**where)) as link:
            return request(link, path, headers)

    def names(self, count: int = 4, headers: dict[str, str] | None = None, udp: bool = False, **where) -> Counter:
        """Count the backends that answer on new connections."""
        found = Counter()
        for _ in range(count):
            with self.connect(udp=udp, **where) as link:
                found[exchange(link) if udp else request(link, "/", headers).seen.get("name")] += 1
        return found

    def close(self) -> None:
        for backend in self._backends:
            backend.stop()
        slot = self.slot
        with self.host.inside():
            self.balancer.remove()
        assert slot is None or self.view.id not in inventory.running_ids(
            self.cloud.network_drivers[self.host].host_networks()
        )
        for network, port in zip(self.networks, self.ports, strict=True):
            assert port.tap not in self.host.run("ip", "link")
            del network.ports[port.id]
