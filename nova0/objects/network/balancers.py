"""A load balancer as its host must run it, and the state that the host reports.

The fields have the names, units and meanings of the Octavia API. Disabled parts are left out, except that a disabled
pool remains without members.
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct

from nova0.objects.fields import Address, Cidr, Count, Generation, Line, PortNumber, Text, Uuid

MAX_BALANCERS = 1000  # One host runs at most this many.
MAX_PARTS = 2000  # This counts the listeners, pools, members, monitors, policies and rules of one load balancer.

Token = Annotated[str, Meta(pattern=r"\A[A-Za-z0-9!#$%&'*+.^_`|~-]+\Z", max_length=255)]  # See RFC 9110, 5.6.2.
Printable = Annotated[str, Meta(pattern=r"\A[ -~]+\Z", max_length=255)]
Url = Annotated[str, Meta(pattern=r"\Ahttps?://[!-~]+\Z", max_length=255)]
UrlPath = Annotated[str, Meta(pattern=r"\A/[!-~]*\Z", max_length=2048)]
Domain = Annotated[str, Meta(pattern=r"\A[A-Za-z0-9][A-Za-z0-9._-]*\Z", max_length=255)]
StatusCodes = Annotated[str, Meta(pattern=r"\A[0-9]{3}(?:-[0-9]{3}|(?:, ?[0-9]{3})*)\Z", max_length=64)]
Ciphers = Annotated[str, Meta(pattern=r"\A[A-Za-z0-9_:+!@=-]+\Z", max_length=2048)]
Interval = Annotated[int, Meta(ge=0, le=2_147_483)]  # These seconds fit HAProxy's 31 bits of milliseconds.
Retries = Annotated[int, Meta(ge=1, le=10)]
Weight = Annotated[int, Meta(ge=0, le=256)]
ConnectionLimit = Annotated[int, Meta(ge=-1, le=(1 << 31) - 1)]
Threads = Annotated[int, Meta(ge=1, le=64)]
DATA_TIMEOUT_MS, CONNECT_TIMEOUT_MS = 50_000, 5_000  # These are the defaults of Octavia.
PersistenceType = Literal["SOURCE_IP", "HTTP_COOKIE", "APP_COOKIE"]
MaxConnections = Annotated[int, Meta(ge=1, le=250_000)]
TlsVersion = Literal["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]
Alpn = Literal["h2", "http/1.1", "http/1.0"]
ListenerProtocol = Literal["TCP", "HTTP", "HTTPS", "TERMINATED_HTTPS", "UDP", "PROMETHEUS"]
PoolProtocol = Literal["TCP", "HTTP", "HTTPS", "PROXY", "PROXYV2", "UDP"]
Algorithm = Literal["ROUND_ROBIN", "LEAST_CONNECTIONS", "SOURCE_IP", "SOURCE_IP_PORT"]
MonitorType = Literal["HTTP", "HTTPS", "PING", "TCP", "TLS-HELLO", "UDP-CONNECT"]
HttpMethod = Literal["GET", "HEAD", "POST", "PUT", "DELETE", "TRACE", "OPTIONS", "PATCH", "CONNECT"]
ClientAuthentication = Literal["NONE", "OPTIONAL", "MANDATORY"]
Action = Literal["REJECT", "REDIRECT_TO_POOL", "REDIRECT_TO_URL", "REDIRECT_PREFIX"]
RedirectCode = Literal[301, 302, 303, 307, 308]
Comparison = Literal["EQUAL_TO", "STARTS_WITH", "ENDS_WITH", "CONTAINS", "REGEX"]
RuleType = Literal[
    "HOST_NAME", "PATH", "FILE_TYPE", "HEADER", "COOKIE", "SSL_CONN_HAS_CERT", "SSL_VERIFY_RESULT", "SSL_DN_FIELD"
]
Header = Literal[
    "X-Forwarded-For",
    "X-Forwarded-Port",
    "X-Forwarded-Proto",
    "X-SSL-Client-Verify",
    "X-SSL-Client-Has-Cert",
    "X-SSL-Client-DN",
    "X-SSL-Client-CN",
    "X-SSL-Issuer",
    "X-SSL-Client-SHA1",
    "X-SSL-Client-Not-Before",
    "X-SSL-Client-Not-After",
]


class Tls(Struct, frozen=True, kw_only=True):
    """The TLS settings of a listener or a pool. The certificates and the revocation list are in PEM format."""

    certificates: tuple[Text, ...] = ()  # Each has its chain and private key. The first is the default for SNI.
    ca: Text = ""  # A pool without one does not verify its members.
    crl: Text = ""
    ciphers: Ciphers  # This list can mix the cipher suites of TLS 1.3 with older ones.
    versions: tuple[TlsVersion, ...]
    alpn: tuple[Alpn, ...]

    def __repr__(self) -> str:
        """Return a text without the private keys."""
        return "Tls(...)"


class L7Rule(Struct, frozen=True, kw_only=True):
    type: RuleType
    compare_type: Comparison
    value: Printable
    key: Token | None = None
    invert: bool = False


class L7Policy(Struct, frozen=True, kw_only=True):
    """An action for the requests that match all of its rules, of which there is at least one."""

    action: Action
    rules: tuple[L7Rule, ...]
    redirect_pool_id: Uuid | None = None
    redirect_url: Url | None = None
    redirect_prefix: Url | None = None
    redirect_http_code: RedirectCode | None = None


class Listener(Struct, frozen=True, kw_only=True):
    id: Uuid
    protocol: ListenerProtocol
    protocol_port: PortNumber
    default_pool_id: Uuid | None = None
    connection_limit: ConnectionLimit = -1
    timeout_client_data: Count = DATA_TIMEOUT_MS
    timeout_member_connect: Count = CONNECT_TIMEOUT_MS
    timeout_member_data: Count = DATA_TIMEOUT_MS
    timeout_tcp_inspect: Count = 0
    allowed_cidrs: tuple[Cidr, ...] | None = None  # None allows every client.
    headers: tuple[Header, ...] = ()
    policies: tuple[L7Policy, ...] = ()  # They are sorted by position.
    tls: Tls | None = None
    client_authentication: ClientAuthentication = "NONE"
    hsts_max_age: Count | None = None
    hsts_include_subdomains: bool = False
    hsts_preload: bool = False


class Member(Struct, frozen=True, kw_only=True):
    id: Uuid
    address: Address
    protocol_port: PortNumber
    weight: Weight = 1
    backup: bool = False
    monitor_address: Address | None = None
    monitor_port: PortNumber | None = None


class HealthMonitor(Struct, frozen=True, kw_only=True):
    """A health check. The fields from `http_method` to `expected_codes` are set for HTTP and HTTPS."""

    type: MonitorType
    delay: Interval
    timeout: Interval
    max_retries: Retries
    max_retries_down: Retries = 3
    http_method: HttpMethod | None = None
    url_path: UrlPath | None = None
    expected_codes: StatusCodes | None = None
    http_version: Annotated[float, Meta(ge=1.0, le=1.1)] | None = None
    domain_name: Domain | None = None


class Persistence(Struct, frozen=True, kw_only=True):
    """Session persistence. The timeout and the granularity, which is a netmask, are only set for UDP."""

    type: PersistenceType
    cookie_name: Token | None = None
    persistence_timeout: Interval | None = None
    persistence_granularity: Address | None = None


class MemberPool(Struct, frozen=True, kw_only=True):
    """A pool, which any number of listeners and policies can use."""

    id: Uuid
    protocol: PoolProtocol
    lb_algorithm: Algorithm = "ROUND_ROBIN"
    members: tuple[Member, ...] = ()
    monitor: HealthMonitor | None = None
    session_persistence: Persistence | None = None
    tls: Tls | None = None


class BalancerView(Struct, frozen=True, kw_only=True):
    """A whole load balancer. Its ports arrive with the views of their networks, like the ports of a server."""

    id: Uuid
    revision: Generation  # It differs after each change. It can decrease after a restore.
    port_ids: Annotated[tuple[Uuid, ...], Meta(min_length=1)]  # The VIP port is first. The others lead to members.
    vips: Annotated[tuple[Address, ...], Meta(min_length=1)]
    listeners: tuple[Listener, ...] = ()
    pools: tuple[MemberPool, ...] = ()
    threads: Threads = 1
    max_connections: MaxConnections = 10_000
    host_addresses: tuple[Address, ...] = ()  # No member is reached at these, nor at the addresses of the mesh.


class Statistics(Struct, frozen=True, kw_only=True):
    active_connections: Generation = 0
    bytes_in: Generation = 0
    bytes_out: Generation = 0
    request_errors: Generation = 0
    total_connections: Generation = 0


class BalancerState(Struct, frozen=True, kw_only=True):
    """A host's report about one load balancer."""

    id: Uuid
    revision: Generation  # The host runs this revision, or failed to apply it for the reason in `error`.
    error: Line = ""  # The project sees this text.
    healthy: Annotated[dict[Uuid, bool], Meta(max_length=MAX_PARTS)] = {}  # This has each member with a check result.
    counted_since: Generation = 0  # This value changes whenever the statistics start again from zero.
    statistics: Annotated[dict[Uuid, Statistics], Meta(max_length=MAX_PARTS)] = {}  # The keys are listeners.
