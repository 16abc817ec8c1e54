"""Translates a load balancer into the files of HAProxy 2.6 or later. All paths are relative to their directory.

Each pool has a backend named after its ID, which carries no traffic and holds the health checks and the stick table.
Traffic uses one more backend for each combination of mode and timeouts among the pool's listeners.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from functools import partial
from ipaddress import ip_address
from typing import get_args

from nova0.host.balancers import policies
from nova0.host.balancers.driver import BalancerError
from nova0.host.balancers.policies import fetch, word
from nova0.host.balancers.probes import is_probed, monitor_target
from nova0.objects.network.balancers import BalancerView, HealthMonitor, Listener, Member, MemberPool, Tls, TlsVersion

FILE, SERVER_STATE, SOCKETS = "haproxy.cfg", "server-state", "sockets"
ADMIN_SOCKET = f"{SOCKETS}/admin"
MAX_SERVERS = 10_000
STICK_TABLE_SIZE = 100_000
_ALGORITHMS = {
    "ROUND_ROBIN": ["balance roundrobin"],
    "LEAST_CONNECTIONS": ["balance leastconn"],
    "SOURCE_IP": ["balance source"],
    "SOURCE_IP_PORT": ["tcp-request content set-var(txn.port) src_port", "balance hash src,concat(:,txn.port),sha1"],
}
_HEADERS = {
    "X-Forwarded-Port": "%[dst_port]",
    "X-Forwarded-Proto": "%[ssl_fc,iif(https,http)]",
    "X-SSL-Client-Verify": "%[ssl_c_verify]",
    "X-SSL-Client-Has-Cert": "%[ssl_c_used]",
    "X-SSL-Client-DN": "%[ssl_c_s_dn]",
    "X-SSL-Client-CN": "%[ssl_c_s_dn(cn)]",
    "X-SSL-Issuer": "%[ssl_c_i_dn]",
    "X-SSL-Client-SHA1": "%[ssl_c_sha1,hex]",
    "X-SSL-Client-Not-Before": "%[ssl_c_notbefore]",
    "X-SSL-Client-Not-After": "%[ssl_c_notafter]",
}
_PROXY_PROTOCOLS = {"PROXY": "send-proxy", "PROXYV2": "send-proxy-v2"}


class Config:
    """The files for one view. The constructor raises BalancerError for settings that HAProxy cannot have."""

    def __init__(self, view: BalancerView) -> None:
        self.view = view
        self.files: dict[str, str] = {}
        # These map a backend and a member to the server's address and port. The agent checks the probed servers.
        self.checked: dict[tuple[str, str], tuple[str, int]] = {}
        self.probed: dict[tuple[str, str], tuple[str, int]] = {}
        self._pools = {pool.id: pool for pool in view.pools}
        self._sections: dict[str, list[str]] = {}
        self._servers = 0
        self._add_globals()
        for pool in view.pools:
            self._add(f"backend {pool.id}", self._pool(pool))
        listeners = [one for one in view.listeners if one.protocol != "UDP"]
        for listener in listeners:
            self._add(f"frontend {listener.id}", self._frontend(listener))
        self.is_needed = bool(listeners or self.checked)
        self.files[FILE] = "".join("\n  ".join([title, *lines]) + "\n" for title, lines in self._sections.items())
        self.digest = hashlib.sha256(self.files[FILE].encode()).hexdigest()

    def _add(self, title: str, lines: Iterable[str]) -> None:
        if title not in self._sections:
            self._sections[title] = list(lines)

    def _file(self, text: str) -> str:
        """Add a file and return its name, which changes with its content."""
        name = hashlib.sha256(text.encode()).hexdigest()[:32]
        self.files[name] = text + "\n"
        return name

    def _add_globals(self) -> None:
        self._sections["global"] = [
            f"nbthread {self.view.threads}",
            f"maxconn {self.view.max_connections}",
            "no strict-limits",
            f"stats socket unix@{ADMIN_SOCKET} mode 600 level admin expose-fd listeners",
            "stats timeout 1h",
            f"server-state-file {SERVER_STATE}",
            "max-spread-checks 100ms",
            "localpeer local",
            "tune.ssl.cachesize 2000",
            "tune.ssl.default-dh-param 2048",
        ]
        self._sections["defaults"] = [
            "load-server-state-from-file global",
            "option contstats",
            "option allbackups",
            "option redispatch 1",
            "retries 3",
            "timeout connect 5s",
            "timeout server 50s",
        ]

    def _frontend(self, listener: Listener) -> Iterator[str]:
        tls = self._termination(listener, listener.tls) if listener.tls else ""
        if listener.protocol == "TERMINATED_HTTPS" and not tls:
            raise BalancerError(f"Listener {listener.id} has no certificate.")
        yield from (f"bind {_endpoint(vip, listener.protocol_port)} {tls}" for vip in self.view.vips)
        yield f"mode {'http' if _is_http(listener) else 'tcp'}"
        yield "option idle-close-on-response"  # A reload must not close a connection that the client is about to use.
        yield f"timeout client {listener.timeout_client_data}"
        if listener.connection_limit > 0:
            yield f"maxconn {min(listener.connection_limit, self.view.max_connections)}"
        if listener.timeout_tcp_inspect and not _is_http(listener):
            yield f"tcp-request inspect-delay {listener.timeout_tcp_inspect}"
            yield "tcp-request content accept if { req.len gt 0 }"
        if listener.protocol == "PROMETHEUS":
            yield "http-request use-service prometheus-exporter"
        for header in listener.headers:
            yield f"http-request set-header {header} {_HEADERS[header]}" if header in _HEADERS else "option forwardfor"
        if listener.hsts_max_age is not None:
            flags = "; includeSubDomains" * listener.hsts_include_subdomains + "; preload" * listener.hsts_preload
            yield f'http-after-response set-header Strict-Transport-Security "max-age={listener.hsts_max_age}{flags}"'
        yield from policies.render(listener, partial(self._backend, listener))
        if listener.default_pool_id:
            yield f"default_backend {self._backend(listener, listener.default_pool_id)}"

    def _backend(self, listener: Listener, pool_id: str | None) -> str:
        """Add the backend through which a listener uses a pool, and return its name."""
        pool = self._pools.get(pool_id or "")
        if pool is None:
            raise BalancerError(f"Listener {listener.id} refers to a pool that does not exist.")
        mode = "http" if _is_http(listener) or pool.protocol == "HTTP" else "tcp"
        kind = "https" if listener.tls and pool.protocol == "PROXYV2" else mode
        name = f"{pool.id}:{kind}:{listener.timeout_member_connect}:{listener.timeout_member_data}"
        self._add(f"backend {name}", self._traffic(name, mode, listener, pool))
        return name

    def _traffic(self, name: str, mode: str, listener: Listener, pool: MemberPool) -> Iterator[str]:
        self._servers += len(pool.members)
        if self._servers > MAX_SERVERS:
            raise BalancerError("Too many listeners share large pools with different timeouts. Use equal timeouts.")
        yield f"mode {mode}"
        yield f"timeout connect {listener.timeout_member_connect}"
        yield f"timeout server {listener.timeout_member_data}"
        yield from _ALGORITHMS[pool.lb_algorithm]
        persistence, has_cookie = pool.session_persistence, False
        if persistence and persistence.type == "SOURCE_IP":
            yield f"stick on src table {pool.id}"
        elif persistence and mode == "http" and persistence.type == "APP_COOKIE":
            yield f"stick store-response {fetch('res.cook', persistence.cookie_name)},sha1 table {pool.id}"
            yield f"stick match {fetch('req.cook', persistence.cookie_name)},sha1 table {pool.id}"
        elif persistence and mode == "http":
            has_cookie = True
            yield "cookie SRV insert indirect nocache"
        shared = _PROXY_PROTOCOLS.get(pool.protocol, "")
        if listener.tls and pool.protocol == "PROXYV2":
            shared += "-ssl-cn"
        if pool.tls:
            alpn = pool.tls.alpn if mode == "http" else ()  # HAProxy does not know the protocol of a TCP stream.
            shared += f" {self._encryption(pool.tls)} sni ssl_fc_sni" + (f" alpn {','.join(alpn)}" if alpn else "")
        for member in pool.members:
            options = f"weight {member.weight}" + " backup" * member.backup + f" cookie {member.id}" * has_cookie
            if is_probed(pool):
                self.probed[name, member.id] = str(ip_address(member.address)), member.protocol_port
            elif pool.monitor:
                options += f" track {pool.id}/{member.id}"
            yield f"server {member.id} {_endpoint(member.address, member.protocol_port)} {options} {shared}"

    def _pool(self, pool: MemberPool) -> Iterator[str]:
        persistence, monitor = pool.session_persistence, pool.monitor
        if persistence and persistence.type != "HTTP_COOKIE" and pool.protocol != "UDP":
            self._add("peers reloads", [f"peer local unix@{SOCKETS}/peers"])
            key = "ipv6" if persistence.type == "SOURCE_IP" else "binary len 20"
            yield f"stick-table type {key} size {STICK_TABLE_SIZE} peers reloads"
        if monitor is None or is_probed(pool):
            return
        yield from (f"timeout {phase} {monitor.timeout or 1}s" for phase in ("connect", "check"))
        yield f"default-server inter {monitor.delay or 1}s rise {monitor.max_retries} fall {monitor.max_retries_down}"
        needs_h2 = pool.tls is not None and pool.tls.alpn == ("h2",)
        if monitor.type in ("HTTP", "HTTPS"):
            version = "1.1" if monitor.http_version == 1.1 or needs_h2 else "1.0"
            request = f"meth {monitor.http_method or 'GET'} uri {word(monitor.url_path or '/')} ver HTTP/{version}"
            if monitor.domain_name or version == "1.1":
                request += f" hdr Host {monitor.domain_name or _bracketed(self.view.vips[0])}"
            yield "option httpchk"
            yield f"http-check send {request}"
            yield f"http-check expect status {(monitor.expected_codes or '200').replace(' ', '')}"
        tls = self._encryption(pool.tls) + " check-alpn h2" * needs_h2 if pool.tls else "ssl verify none"
        for member in pool.members:
            target = self.checked[pool.id, member.id] = monitor_target(member)
            yield f"server {member.id} {_endpoint(*target)} check {_check_options(pool, monitor, member, tls)}"

    def _termination(self, listener: Listener, tls: Tls) -> str:
        certificates = self._file("\n".join(map(self._file, tls.certificates)))
        options = f"{_tls_options(tls)} crt-list {certificates} alpn {','.join(tls.alpn) or 'http/1.1'}"
        if listener.client_authentication == "NONE":
            return options
        verify = "required" if listener.client_authentication == "MANDATORY" else "optional"
        return f"{options} verify {verify} {self._trust(tls)}"

    def _encryption(self, tls: Tls) -> str:
        options = f"{_tls_options(tls)} verify " + (f"required {self._trust(tls)}" if tls.ca else "none")
        return options + (f" crt {self._file(tls.certificates[0])}" if tls.certificates else "")

    def _trust(self, tls: Tls) -> str:
        return f"ca-file {self._file(tls.ca)}" + (f" crl-file {self._file(tls.crl)}" if tls.crl else "")


def _check_options(pool: MemberPool, monitor: HealthMonitor, member: Member, tls: str) -> str:
    """Return how a check connects. It uses the pool's TLS and PROXY protocol unless it has its own address or port."""
    like_traffic = member.monitor_address is None and member.monitor_port is None
    options = _PROXY_PROTOCOLS.get(pool.protocol, "") if like_traffic else ""
    return f"{options} {tls}" if monitor.type in ("HTTPS", "TLS-HELLO") or (pool.tls and like_traffic) else options


def _tls_options(tls: Tls) -> str:
    minors = sorted({get_args(TlsVersion).index(version) for version in tls.versions})
    if not minors or minors[-1] - minors[0] >= len(minors):
        raise BalancerError("The TLS versions of a listener or pool must be consecutive.")
    options = f"ssl ssl-min-ver TLSv1.{minors[0]} ssl-max-ver TLSv1.{minors[-1]}"
    suites = [name for name in tls.ciphers.split(":") if name.startswith("TLS_")]
    ciphers = [name for name in tls.ciphers.split(":") if name and name not in suites] or ["DEFAULT"]
    if minors[0] < 2:
        ciphers.append("@SECLEVEL=0")  # OpenSSL 3 refuses TLS 1.0 and 1.1 at every other level.
    return f"{options} ciphers {word(':'.join(ciphers))}" + (f" ciphersuites {word(':'.join(suites))}" * bool(suites))


def _is_http(listener: Listener) -> bool:
    return listener.protocol not in ("TCP", "HTTPS")


def _bracketed(address: str) -> str:
    return f"[{address}]" if ":" in address else address


def _endpoint(address: str, port: int) -> str:
    return f"{_bracketed(str(ip_address(address)))}:{port}"
