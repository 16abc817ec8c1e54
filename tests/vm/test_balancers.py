"""Load balancers with real HAProxy and real packets: balancing, health checks, reloads and recovery."""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import closing
from pathlib import Path
from uuid import uuid4

import gevent
import pytest
from msgspec.structs import replace

from nova0.host.balancers import confinement, data_path, haproxy
from nova0.host.network.dnsmasq import Dhcp
from nova0.objects.network.balancers import L7Policy, L7Rule, Persistence
from tests.vm.balancers import OPEN, Balanced, a_listener, a_monitor, a_pool, exchange, request
from tests.vm.hosts import run
from tests.vm.networks import NetworkDrivers
from tests.waiting import wait_until

pytestmark = pytest.mark.root
full = pytest.mark.full
both_protocols = pytest.mark.parametrize("protocol", ["TCP", "UDP"])


@pytest.fixture(scope="module")
def site(two_hosts):
    """Return hosts with a dual-stack network, which has a client and a guest for the members."""
    made = NetworkDrivers(two_hosts)
    network = made.network(six="dhcpv6-stateful")
    made.client, made.guest = (made.boot(network, two_hosts[1], last, *OPEN) for last in (2, 3))
    for guest in made.guests:
        guest.run("ip", "addr", "add", f"{guest.port.ipv6[0]}/64", "dev", "eth0", "nodad")
    yield made
    made.close()


@pytest.fixture
def lb(site):
    with closing(Balanced(site, site.client, site.networks[0])) as made:
        made.a, made.b = made.backends(site.guest)
        yield made


def rejecting(pattern: str) -> tuple[L7Policy]:
    return (L7Policy(action="REJECT", rules=(L7Rule(type="PATH", compare_type="REGEX", value=pattern),)),)


@both_protocols
def test_weights_backups_and_algorithms(lb, site, protocol):
    def shares(*members, count=8, **values):
        lb.serve(a_pool(*members, protocol=protocol, **values))
        return lb.names(count, udp=protocol == "UDP")

    assert shares(lb.a.member(weight=3), lb.b) == {"a": 6, "b": 2}
    assert shares(lb.a.member(weight=0), lb.b) == {"b": 8}
    assert shares(lb.a, lb.b.member(backup=True)) == {"a": 8}
    assert shares(lb.a.member(weight=0), lb.b.member(backup=True)) == {"b": 8}
    assert len(shares(lb.a, lb.b, lb_algorithm="SOURCE_IP")) == 1
    assert len(shares(lb.a, lb.b, lb_algorithm="SOURCE_IP_PORT", count=30)) == 2
    assert len(shares(lb.a, lb.b, lb_algorithm="LEAST_CONNECTIONS")) == 2
    assert lb.names(1, udp=protocol == "UDP", place=site.guest).keys() <= {"a", "b"}  # A member reaches itself.


@full
@pytest.mark.parametrize(("protocol", "monitor"), [("TCP", "HTTP"), ("TCP", "PING"), ("UDP", "UDP-CONNECT")])
def test_ipv6(lb, site, protocol, monitor):
    a, b = lb.backends(site.guest, address=site.guest.port.ipv6[0])
    absent = lb.a.member(address="fd00:50::77")
    pool = a_pool(a, absent, protocol=protocol, monitor=a_monitor(monitor))
    listener, udp = lb.serve(pool), protocol == "UDP"
    lb.wait_for_health({a: True, absent: False})
    assert lb.names(udp=udp, address=lb.view.vips[1]) == {"a": 4}
    with lb.connect(udp=udp, address=lb.view.vips[1]) as link:
        assert not udp or exchange(link) == "a"
        lb.set(listener, replace(pool, members=(b.member(),)))
        assert not udp or exchange(link) == "b"


@full
def test_proxy_protocol_headers_and_prometheus(lb, site):
    pools = [a_pool(lb.a, protocol="PROXY"), a_pool(lb.b, protocol="PROXYV2")]
    web = a_listener(pools[1], 81, "HTTP", headers=("X-Forwarded-For", "X-Forwarded-Port", "X-Forwarded-Proto"))
    plain = a_listener(pools[0], 80, "TCP", timeout_tcp_inspect=50)
    lb.set(*pools, plain, web, a_listener(None, 82, "PROMETHEUS"), a_listener(None, 83, "HTTP"), threads=2)
    client, seen = site.client.port.ip, lb.get(port=81).seen
    assert (lb.get().seen["proxy"], seen["proxy"]) == (f"v1 {client}", f"v2 {client}")
    assert [seen[f"x-forwarded-{name}"] for name in ("for", "port", "proto")] == [client, "81", "http"]
    metrics = lb.get("/metrics", port=82).body.decode()
    assert f'haproxy_frontend_sessions_total{{proxy="{web.id}"}} 1' in metrics
    assert "haproxy_process_nbthread 2" in metrics
    assert lb.get(port=83).status == 503


@full
@both_protocols
def test_allowed_cidrs_and_connection_limit(lb, site, protocol):
    udp, pool = protocol == "UDP", a_pool(lb.a, protocol=protocol)
    lb.serve(pool, allowed_cidrs=(f"{site.client.port.ip}/32",), connection_limit=1)
    for where in ({"place": site.guest}, {"address": lb.view.vips[1]}):
        with pytest.raises(TimeoutError):
            lb.names(1, udp=udp, timeout_s=0.3, **where)
    with lb.connect(udp=udp) as first:
        assert exchange(first) if udp else request(first).seen
        with pytest.raises(TimeoutError):
            lb.names(1, udp=udp, timeout_s=0.3)
        assert exchange(first) if udp else request(first).seen


@full
@pytest.mark.parametrize(
    ("protocol", "kind"), [("HTTP", "HTTP"), ("TCP", "TCP"), ("TCP", "HTTP"), ("UDP", "HTTP"), ("UDP", "UDP-CONNECT")]
)
def test_a_failed_member_gets_no_traffic_until_it_recovers(lb, site, protocol, kind):
    (checked,), udp = lb.backends(site.guest, "c"), protocol == "UDP"
    pool = a_pool(lb.a.member(monitor_port=checked.port), lb.b, protocol=protocol, monitor=a_monitor(kind))
    lb.serve(pool)
    lb.wait_for_health({lb.a: True, lb.b: True})
    checked.stop()
    lb.wait_for_health({lb.a: False, lb.b: True})
    assert lb.names(udp=udp) == {"b": 4}
    checked.start()
    lb.wait_for_health({lb.a: True, lb.b: True})
    assert lb.names(udp=udp).keys() == {"a", "b"}


@pytest.mark.parametrize("kind", ["TCP", "PING"])
@full
def test_a_reload_keeps_the_health_of_members(lb, kind):
    pool = a_pool(lb.a.member(monitor_address="192.168.50.77"), lb.b, monitor=a_monitor(kind, timeout=1))
    lb.serve(pool)
    lb.wait_for_health({lb.a: False, lb.b: True})
    for timeout in (1000, 2000):
        assert lb.set(a_listener(pool, timeout_member_data=timeout), pool).healthy[lb.a.id] is False
        assert lb.names() == {"b": 4}
    lb.serve(replace(pool, monitor=None), timeout_member_data=2000)
    assert (lb.names(), lb.state().healthy) == ({"a": 2, "b": 2}, {})


@full
def test_an_unused_pool_is_checked_with_its_http_settings(lb):
    path = "/a'\"#$HOME%[src]\\{}"
    values = {"url_path": path, "expected_codes": "201, 203", "http_version": 1.1, "domain_name": "example.org"}
    lb.a.status = 203
    lb.set(a_pool(lb.a, lb.b, monitor=a_monitor("HTTP", http_method="OPTIONS", delay=3600, **values)))
    lb.wait_for_health({lb.a: True, lb.b: False})
    assert (lb.a.requests[0]["line"], lb.a.requests[0]["host"]) == (f"OPTIONS {path} HTTP/1.1", "example.org")


@full
@pytest.mark.parametrize(
    ("protocol", "kind"), [("TCP", "SOURCE_IP"), ("UDP", "SOURCE_IP"), ("HTTP", "APP_COOKIE"), ("HTTP", "HTTP_COOKIE")]
)
def test_persistence_survives_changes(lb, protocol, kind):
    lb.a.cookie = lb.b.cookie = "s'#$%&"
    udp, persistence = protocol == "UDP", Persistence(type=kind, cookie_name=lb.b.cookie)
    pool = a_pool(lb.b, protocol=protocol, session_persistence=persistence)
    listener = lb.serve(pool)
    cookies = {} if udp else {"Cookie": "; ".join(lb.get().headers.get_all("Set-Cookie"))}
    assert lb.names(1, udp=udp) == {"b": 1}
    for weight in (1, 2, 3):
        lb.attempt(listener, replace(pool, members=(lb.a.member(weight=weight), lb.b.member(weight=0))))
        wait_until(lambda: lb.state().revision == lb.view.revision and len(lb.pids()) <= 1)
        assert lb.names(4, cookies, udp) == {"b": 4}
    lb.set(listener, replace(pool, members=(lb.a.member(),)))
    assert lb.names(4, cookies, udp) == {"a": 4}


def test_udp_flows_are_counted_and_leave_a_removed_member(lb, monkeypatch):
    monkeypatch.setattr(data_path, "SLOW_POLL_S", 0)
    listener = lb.serve(pool := a_pool(lb.a, protocol="UDP"))
    with lb.connect(udp=True) as flow:
        assert exchange(flow) == "a"
        lb.set(listener, replace(pool, members=(lb.a.member(weight=0), lb.b.member())))
        assert exchange(flow) == "a"
        lb.restart_agent()
        lb.set(listener, replace(pool, members=(lb.b.member(),)))
        assert exchange(flow) == "b"
    counted = lb.state().statistics[listener.id]
    assert (counted.active_connections, counted.total_connections) == (1, 2)
    assert (counted.bytes_in, counted.bytes_out) == (3 * 33, 3 * 29)
    lb.set(pool)
    with pytest.raises(ConnectionRefusedError):
        lb.names(udp=True)
    lb.set(listener, pool)
    assert (lb.names(1, udp=True), lb.state().statistics[listener.id].total_connections) == ({"a": 1}, 3)


@pytest.mark.parametrize("to_ipv6", [False, pytest.param(True, marks=full)])
def test_udp_reaches_members_of_the_other_ip_version(lb, site, to_ipv6, monkeypatch):
    monkeypatch.setattr(data_path, "SLOW_POLL_S", 0)
    a, b = lb.backends(site.guest, address=site.guest.port.addresses[to_ipv6].ip)
    listener, where = (
        lb.serve(pool := a_pool(a, b, protocol="UDP")),
        {"udp": True, "address": lb.view.vips[not to_ipv6]},
    )
    assert lb.names(**where) == {"a": 2, "b": 2}
    counted, pids = lb.state().statistics[listener.id], lb.pids()
    assert (counted.total_connections, counted.active_connections, counted.bytes_in - counted.bytes_out) == (4, 4, 16)
    with lb.connect(**where) as flow:
        assert exchange(flow) == exchange(flow) == "a"
        lb.restart_agent()
        lb.set(listener, replace(pool, members=(b.member(),)))
        assert (exchange(flow), lb.pids()) == ("b", pids)
        lb.slot.daemon.stop()
        assert (lb.state().error, exchange(flow)) == ("", "b")
    lb.set(listener, pool, vips=(lb.view.vips[to_ipv6],))
    assert lb.pids() == []


@full
def test_the_largest_load_balancer_is_applied(lb):
    def members(count):
        return (lb.a.member(id=str(uuid4()), weight=256) for _ in range(count))

    sticky = {"session_persistence": Persistence(type="SOURCE_IP")}
    web = a_pool(*members(900), monitor=a_monitor("TCP", delay=60, timeout=30), **sticky)
    datagrams = a_pool(*members(900), protocol="UDP", monitor=a_monitor("PING", delay=60), **sticky)
    lb.set(web, datagrams, a_listener(datagrams), *(a_listener(web, port) for port in range(1, 190)))
    wait_until(lambda: len(lb.state().healthy) == 1800)
    assert lb.names() == lb.names(udp=True) == {"a": 4}
    listeners = (a_listener(web, port, timeout_member_data=port) for port in range(1, 190))
    assert "Use equal timeouts" in lb.attempt(web, *listeners).error


def test_changes_drop_no_connection_and_lose_no_count(lb):
    pool = a_pool(lb.a)
    web, stream = a_listener(pool), a_listener(tcp := a_pool(lb.b, protocol="TCP"), 81)
    since, statuses, changing = lb.set(web, stream, pool, tcp).counted_since, [], True

    def send():
        while changing:
            statuses.append(lb.get().status)

    with lb.connect(81) as held, lb.connect() as idle:
        assert request(held).status == request(idle).status == 200
        sender = gevent.spawn(send)
        for weight in range(2, 10):
            lb.set(web, stream, replace(pool, members=(lb.a.member(weight=weight),)), tcp)
        changing = False
        sender.get()
        assert request(held).status == request(idle).status == 200
        assert lb.state().statistics[stream.id].active_connections == 1
    assert set(statuses) == {200}
    wait_until(lambda: lb.state() and len(lb.pids()) == 1)
    state = lb.state()
    assert (state.statistics[web.id].total_connections, state.counted_since) == (len(statuses) + 1, since)
    assert state.statistics[stream.id].bytes_in == 2 * len("GET / HTTP/1.1\r\nHost: lb\r\n\r\n")


@full
def test_a_change_waits_for_old_processes_and_then_ends_the_oldest(lb, monkeypatch):
    monkeypatch.setattr(haproxy, "MAX_OLD_PROCESSES", 1)
    lb.serve(pool := a_pool(lb.a, protocol="TCP"))
    with lb.connect() as oldest:
        assert request(oldest).seen
        lb.serve(pool)
        with lb.connect() as newer:
            assert lb.attempt(a_listener(pool), pool).revision == 2
            assert request(oldest).seen and request(newer).seen
            monkeypatch.setattr(haproxy, "RELOAD_WAIT_S", 0)
            assert lb.state().revision == 3
            assert request(newer).seen
        with pytest.raises(ConnectionError):
            request(oldest)


def test_a_bad_configuration_leaves_the_old_one_running_also_after_a_crash(lb):
    listener = lb.serve(pool := a_pool(lb.a))
    pids = lb.pids()
    state = lb.attempt(replace(listener, protocol_port=81, policies=rejecting("(")), pool)
    assert state.error == f"HAProxy cannot load listener {listener.id}: a regular expression is invalid."
    assert (state.revision, lb.pids(), lb.get().status) == (2, pids, 200)
    lb.slot.daemon.stop()
    assert (lb.state().error, lb.get().status) == (state.error, 200)
    lb.set()
    with pytest.raises(ConnectionRefusedError):
        lb.get()


@full
def test_a_new_agent_adopts_and_repairs(lb):
    listener = lb.serve(a_pool(lb.a))
    with lb.connect() as held:
        assert request(held).seen
        before, pids = lb.state(), lb.pids()
        lb.restart_agent()
        assert (lb.state().counted_since, lb.pids()) == (before.counted_since, pids)
        assert request(held).seen
    inside = ("nsenter", f"--net=/proc/{pids[0]}/ns/net")
    rules = run(*inside, "nft", "list", "ruleset")
    run(*inside, "nft", "flush", "ruleset")
    lb.host.run("ip", "link", "del", lb.ports[0].tap)
    assert not lb.state().error
    assert (lb.get().status, run(*inside, "nft", "list", "ruleset")) == (200, rules)
    assert lb.state().statistics[listener.id].total_connections == 2
    run(*inside, "nft", "flush", "ruleset")
    lb.restart_agent()
    assert (lb.state().error, run(*inside, "nft", "list", "ruleset")) == ("", rules)


@full
def test_a_lost_namespace_is_rebuilt_only_from_the_controllers_view(lb):
    lb.serve(pool := a_pool(lb.a))
    Dhcp("", lb.slot.path / lb.view.id).end()
    lb.restart_agent()
    assert (lb.state(), lb.pids()) == (None, [])
    lb.serve(pool)
    assert lb.get().status == 200


@full
def test_a_hung_process_is_replaced(lb, monkeypatch):
    monkeypatch.setattr(haproxy, "HUNG_AFTER_S", 0)
    lb.serve(a_pool(lb.a))
    os.kill(hung := lb.pids()[0], signal.SIGSTOP)
    wait_until(lambda: not lb.state().error and hung not in lb.pids())
    assert lb.get().status == 200


def test_processes_are_confined_and_cannot_read_each_others_files(lb, site):
    lb.serve(a_pool(lb.a), policies=rejecting("^/(a+)+$"))
    with closing(Balanced(site, site.client, site.networks[0], last=10)) as other, lb.connect() as slow:
        slow.sendall(f"GET /{'a' * 100}b HTTP/1.1\r\nHost: lb\r\n\r\n".encode() * 20)
        other.serve(a_pool(lb.b))
        assert other.names() == {"b": 4}

        def readable(uid):
            command = ["find", lb.slot.path, "-type", "f,s", "-readable", "!", "-name", "dnsmasq.*", "-printf", "%f "]
            user = ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]
            return subprocess.run([*user, *command], capture_output=True, text=True, cwd="/").stdout.split()

        assert "haproxy.cfg" in readable(lb.slot.uid)
        assert readable(other.slot.uid) == []
    process = Path(f"/proc/{lb.pids()[0]}")
    assert {"CapPrm:\t0000000000000000", "NoNewPrivs:\t1", "THP_enabled:\t0"} <= set(
        (process / "status").read_text().splitlines()
    )
    assert "unlimited" not in next(one for one in (process / "limits").read_text().splitlines() if "data size" in one)
    assert os.getpriority(os.PRIO_PROCESS, int(process.name)) == min(19, os.nice(0) + confinement.NICENESS)
