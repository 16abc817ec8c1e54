"""The attributes that clients set, with their types, their defaults and the rules within one resource.

These rules run inside write transactions, so a costly one belongs in validation.py.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import ip_address, ip_network
from typing import Annotated, Any, Literal, get_args

import msgspec
from msgspec import Meta

from nova0.controller.errors import BadRequest, Unimplemented
from nova0.objects.fields import Address, Cidr, Count, Name, PortNumber, Short, Uuid, one_machines
from nova0.objects.network import balancers as types

Values = dict[str, Any]
MAX_TAGS, MAX_CIDRS, MAX_SUBNETS = 100, 256, 16
HTTP_LISTENERS = ("HTTP", "TERMINATED_HTTPS")
KEYED_RULES = ("HEADER", "COOKIE", "SSL_DN_FIELD")
REDIRECTS = {
    "REDIRECT_TO_POOL": "redirect_pool_id",
    "REDIRECT_TO_URL": "redirect_url",
    "REDIRECT_PREFIX": "redirect_prefix",
}
DEFAULT_CIPHERS = (
    "TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256:ECDHE+AESGCM:ECDHE+CHACHA20"
)
Provider = Literal["nova0", "amphora", "amphorav2", "octavia"]  # The last three are aliases.


def parse(schema: type[Attributes], what: str, values: Mapping[str, Any]) -> Values:
    """Return the values with all defaults, or raise BadRequest. Null and an empty text or list select the default."""
    if "SCTP" in (values.get("protocol"), values.get("type")):
        raise Unimplemented("nova0 does not support SCTP in load balancers.")
    given = {key: value for key, value in values.items() if value not in (None, "", [])}
    for key in given.keys() & {"provider", "provider_name"}:
        if given[key] not in (names := get_args(Provider)):
            raise BadRequest(f"Invalid {what}: {key} must be one of {', '.join(names)}, not {given[key]!r:.80}.")
    try:
        return dict(msgspec.to_builtins(msgspec.convert(given, schema, strict=False)))
    except msgspec.ValidationError as error:
        raise BadRequest(f"Invalid {what}: {str(error).replace('`$.', '`'):.600}.") from None


def require(condition: object, message: str) -> None:
    """Fail the conversion that is in progress unless the condition is true."""
    if not condition:
        raise ValueError(message)


class Attributes(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    def refuse(self, reason: str, *names: str) -> None:
        """Fail the conversion if one of these attributes is set."""
        for name in names:
            require(not getattr(self, name), f"{name} {reason}")


class Resource(Attributes, kw_only=True):
    admin_state_up: bool = True
    tags: Annotated[list[Name], Meta(max_length=MAX_TAGS)] = []

    def __post_init__(self) -> None:
        self.tags = list(dict.fromkeys(filter(None, self.tags)))
        self.check()

    def check(self) -> None:
        """Raise ValueError if the attributes contradict each other, and set the defaults that depend on others."""


class AdditionalVip(Attributes, kw_only=True):
    subnet_id: Uuid
    ip_address: Address | None = None


class LoadBalancer(Resource, kw_only=True):
    name: Name = ""
    description: Short = ""
    provider: Provider = "nova0"
    flavor_id: Uuid | None = None
    availability_zone: Name | None = None
    vip_address: Address | None = None
    vip_subnet_id: Uuid | None = None
    vip_network_id: Uuid | None = None
    additional_vips: Annotated[list[AdditionalVip], Meta(max_length=MAX_SUBNETS - 1)] = []


class VipPort(Attributes, kw_only=True):
    """The attributes of a load balancer that are stored in its VIP port."""

    project_id: Name | None = None
    tenant_id: Name | None = None
    vip_port_id: Uuid | None = None
    vip_qos_policy_id: Uuid | None = None
    vip_sg_ids: Annotated[list[Uuid], Meta(max_length=MAX_TAGS)] = []


class WithTls(Resource, kw_only=True):
    name: Name = ""
    description: Short = ""
    tls_ciphers: types.Ciphers | None = None
    tls_versions: Annotated[list[types.TlsVersion], Meta(max_length=4)] | None = None
    alpn_protocols: Annotated[list[types.Alpn], Meta(max_length=3)] | None = None

    def check_tls(self) -> None:
        self.tls_ciphers = self.tls_ciphers or DEFAULT_CIPHERS
        self.tls_versions = self.tls_versions or ["TLSv1.2", "TLSv1.3"]
        self.alpn_protocols = self.alpn_protocols or ["h2", "http/1.1", "http/1.0"]
        minors = {get_args(types.TlsVersion).index(one) for one in self.tls_versions}
        require(max(minors) - min(minors) < len(minors), "tls_versions must be consecutive")


class Listener(WithTls, kw_only=True):
    protocol: types.ListenerProtocol
    protocol_port: PortNumber
    default_pool_id: Uuid | None = None
    connection_limit: types.ConnectionLimit = -1
    timeout_client_data: Count = types.DATA_TIMEOUT_MS
    timeout_member_connect: Count = types.CONNECT_TIMEOUT_MS
    timeout_member_data: Count = types.DATA_TIMEOUT_MS
    timeout_tcp_inspect: Count = 0
    allowed_cidrs: Annotated[list[Cidr], Meta(max_length=MAX_CIDRS)] | None = None
    insert_headers: dict[types.Header, Annotated[str, Meta(pattern=r"(?i)\A(?:true|false)\Z")]] = {}
    default_tls_container_ref: Name | None = None
    sni_container_refs: list[Name] = []
    client_ca_tls_container_ref: Name | None = None
    client_crl_container_ref: Name | None = None
    client_authentication: types.ClientAuthentication = "NONE"
    hsts_max_age: Count | None = None
    hsts_include_subdomains: bool = False
    hsts_preload: bool = False

    def check(self) -> None:
        if self.allowed_cidrs:
            self.allowed_cidrs = [str(ip_network(one, strict=False)) for one in self.allowed_cidrs]
        self.sni_container_refs = list(dict.fromkeys(filter(None, self.sni_container_refs)))
        if self.protocol == "TERMINATED_HTTPS":
            has_certificate = self.default_tls_container_ref or self.sni_container_refs
            require(has_certificate, "TERMINATED_HTTPS needs default_tls_container_ref or sni_container_refs")
            self.check_tls()
        else:
            reason = "needs the protocol TERMINATED_HTTPS"
            self.refuse(reason, "default_tls_container_ref", "sni_container_refs", "client_ca_tls_container_ref")
            self.refuse(reason, "hsts_max_age")
            for header in self.insert_headers:
                require(not header.startswith("X-SSL"), f"the header {header} {reason}")
            self.hsts_max_age = None
        if self.protocol not in HTTP_LISTENERS:
            self.refuse("needs the protocol HTTP or TERMINATED_HTTPS", "insert_headers")
        if not self.client_ca_tls_container_ref:
            require(self.client_authentication == "NONE", "client_authentication needs client_ca_tls_container_ref")
            self.refuse("needs client_ca_tls_container_ref", "client_crl_container_ref")
        if self.hsts_max_age is None:
            self.refuse("needs hsts_max_age", "hsts_include_subdomains", "hsts_preload")


class Persistence(Attributes, kw_only=True):
    type: types.PersistenceType
    cookie_name: types.Token | None = None
    persistence_timeout: types.Interval | None = None
    persistence_granularity: Address | None = None

    def __post_init__(self) -> None:
        require(bool(self.cookie_name) == (self.type == "APP_COOKIE"), "cookie_name and APP_COOKIE need each other")
        if self.persistence_granularity:
            bits = f"{ip_address(self.persistence_granularity):b}"
            require("01" not in bits, "persistence_granularity must be a netmask, such as 255.255.255.0")


class Pool(WithTls, kw_only=True):
    protocol: types.PoolProtocol
    lb_algorithm: types.Algorithm
    session_persistence: Persistence | None = None
    tls_enabled: bool = False  # The other TLS settings are kept while this is false.
    tls_container_ref: Name | None = None
    ca_tls_container_ref: Name | None = None
    crl_container_ref: Name | None = None

    def check(self) -> None:
        if self.tls_enabled:
            require(self.protocol != "UDP", "tls_enabled does not apply to UDP")
            self.check_tls()
        if not self.ca_tls_container_ref:
            self.refuse("needs ca_tls_container_ref", "crl_container_ref")
        if persistence := self.session_persistence:
            sees_cookies = self.protocol in ("HTTP", "PROXY", "PROXYV2")
            require(sees_cookies or persistence.type == "SOURCE_IP", f"a {self.protocol} pool cannot read cookies")
            if self.protocol != "UDP":
                persistence.refuse("applies only to UDP", "persistence_timeout", "persistence_granularity")


class Member(Resource, kw_only=True):
    name: Name = ""
    address: Address
    protocol_port: PortNumber
    subnet_id: Uuid | None = None
    weight: types.Weight = 1
    backup: bool = False
    monitor_address: Address | None = None
    monitor_port: PortNumber | None = None
    request_sriov: bool = False

    def check(self) -> None:
        self.refuse("is not supported", "request_sriov")
        for text in filter(None, (self.address, self.monitor_address)):
            address = ip_address(text)
            is_local = address.is_loopback or address.is_link_local or address.packed[0] == 0
            require(
                one_machines(text) and not is_local, f"{text} is a loopback, link-local, multicast or reserved address"
            )


class Monitor(Resource, kw_only=True):
    name: Name = ""
    type: types.MonitorType
    delay: types.Interval
    timeout: types.Interval
    max_retries: types.Retries
    max_retries_down: types.Retries = 3
    http_method: types.HttpMethod | None = None
    url_path: types.UrlPath | None = None
    expected_codes: types.StatusCodes | None = None
    http_version: float | None = None
    domain_name: types.Domain | None = None

    def check(self) -> None:
        require(self.http_version in (None, 1.0, 1.1), "http_version must be 1.0 or 1.1")
        if self.http_version != 1.1:
            self.refuse("needs http_version 1.1", "domain_name")
        if self.type not in ("HTTP", "HTTPS"):
            self.refuse("needs the type HTTP or HTTPS", "http_method", "url_path", "expected_codes")
            return
        self.http_method, self.url_path = self.http_method or "GET", self.url_path or "/"
        self.expected_codes = self.expected_codes or "200"
        ends = self.expected_codes.split("-")
        require(ends == sorted(ends), "the range in expected_codes must begin with the lower code")


class L7Policy(Resource, kw_only=True):
    name: Name = ""
    description: Short = ""
    action: types.Action
    position: Annotated[int, Meta(ge=1, le=(1 << 31) - 1)] = types.MAX_PARTS
    redirect_pool_id: Uuid | None = None
    redirect_url: types.Url | None = None
    redirect_prefix: types.Url | None = None
    redirect_http_code: types.RedirectCode | None = None

    def check(self) -> None:
        for action, target in REDIRECTS.items():
            require(bool(getattr(self, target)) == (action == self.action), f"{target} and {action} need each other")
        if self.redirect_url or self.redirect_prefix:
            self.redirect_http_code = self.redirect_http_code or 302
        elif self.redirect_pool_id:  # Octavia drops the code here, and keeps it for REJECT.
            self.redirect_http_code = None


class L7Rule(Resource, kw_only=True):
    type: types.RuleType
    compare_type: types.Comparison
    value: types.Printable
    key: types.Token | None = None
    invert: bool = False

    def check(self) -> None:
        if self.type in KEYED_RULES:
            require(self.key, f"the type {self.type} needs a key")
        elif self.type.startswith("SSL_"):
            require(not self.key, f"the type {self.type} has no key")
        if self.type == "FILE_TYPE":
            require(self.compare_type in ("EQUAL_TO", "REGEX"), "FILE_TYPE needs the compare_type EQUAL_TO or REGEX")
        elif self.type == "SSL_CONN_HAS_CERT":
            require(
                (self.compare_type, self.value.lower()) == ("EQUAL_TO", "true"), f"{self.type} must be EQUAL_TO true"
            )
        elif self.type == "SSL_VERIFY_RESULT":
            is_number = re.fullmatch("[0-9]{1,9}", self.value)
            require(self.compare_type == "EQUAL_TO" and is_number, f"{self.type} must be EQUAL_TO a number")
