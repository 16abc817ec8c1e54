"""The rules that concern several parts of a load balancer."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from ipaddress import ip_address

from nova0.controller.balancer.kinds import LISTENER, MEMBER, MONITOR, POLICY, POOL, RULE
from nova0.controller.balancer.settings import HTTP_LISTENERS, Values
from nova0.controller.balancer.tree import Part, Tree
from nova0.controller.errors import BadRequest, Conflict, NotFound

MAX_RULES = 50  # HAProxy limits the number of words in a line.
MAX_PATHS = 10_000  # This bounds the status tree and the configuration of HAProxy.
_POOL_PROTOCOLS = {
    "TCP": ("TCP", "HTTP", "HTTPS", "PROXY", "PROXYV2"),
    "HTTP": ("HTTP", "PROXY", "PROXYV2"),
    "HTTPS": ("TCP", "HTTPS", "PROXY", "PROXYV2"),
    "TERMINATED_HTTPS": ("HTTP", "PROXY", "PROXYV2"),
    "UDP": ("UDP",),
    "PROMETHEUS": (),
}
_UDP_MONITORS, _TCP_MONITORS = ("UDP-CONNECT", "TCP", "HTTP"), ("TCP", "HTTP", "HTTPS", "PING", "TLS-HELLO")


def check(tree: Tree) -> None:
    """Raise an ApiError for the first rule that the load balancer violates."""
    listeners = tree.all(LISTENER)
    if port := _repeated(_transport_port(one.settings) for one in listeners):
        raise Conflict(f"Another listener of this load balancer already uses {port}.")
    for listener in listeners:
        _check_listener(tree, listener)
    sizes = Counter(one.parent_id for one in tree.all(MEMBER))
    if sum(sizes[id] for one in listeners for id in tree.pool_ids(one)) > MAX_PATHS:
        raise Conflict(f"The limit for one load balancer is {MAX_PATHS} combinations of a listener and a member.")
    for pool in tree.all(POOL):
        _check_pool(tree, pool)


def endpoint(member: Values) -> str:
    """Return the text that identifies a member within its pool."""
    return f"{ip_address(member['address'])} port {member['protocol_port']}"


def _transport_port(listener: Values) -> str:
    return f"{'UDP' if listener['protocol'] == 'UDP' else 'TCP'} port {listener['protocol_port']}"


def _repeated(texts: Iterable[str]) -> str:
    return next((text for text, count in Counter(texts).items() if count > 1), "")


def _has_family(tree: Tree, address: str) -> bool:
    return any((":" in vip) == (":" in address) for vip in tree.vips)


def _check_listener(tree: Tree, listener: Part) -> None:
    protocol = listener.settings["protocol"]
    for cidr in listener.settings["allowed_cidrs"] or ():
        if not _has_family(tree, cidr):
            raise BadRequest(f"allowed_cidrs: the load balancer has no VIP of the same IP version as {cidr}.")
    for policy in tree.children(listener, POLICY):
        if protocol not in HTTP_LISTENERS:
            raise BadRequest(f"An L7 policy needs an HTTP or TERMINATED_HTTPS listener, but this one uses {protocol}.")
        if len(tree.children(policy, RULE)) > MAX_RULES:
            raise Conflict(f"The limit for one L7 policy is {MAX_RULES} rules.")
    for pool_id in tree.pool_ids(listener):
        pool = tree.parts.get(pool_id)
        if pool is None or pool.kind != POOL.name:
            raise NotFound(f"The pool {pool_id} could not be found in load balancer {tree.row.id}.")
        if pool.settings["protocol"] not in _POOL_PROTOCOLS[protocol]:
            raise BadRequest(f"A {protocol} listener cannot use a {pool.settings['protocol']} pool.")
        uses_cookies = (pool.settings["session_persistence"] or {}).get("type", "").endswith("COOKIE")
        if uses_cookies and protocol not in HTTP_LISTENERS and pool.settings["protocol"] != "HTTP":
            raise BadRequest("Session persistence by cookie needs an HTTP pool or an HTTP listener.")


def _check_pool(tree: Tree, pool: Part) -> None:
    protocol, members, monitors = pool.settings["protocol"], tree.children(pool, MEMBER), tree.children(pool, MONITOR)
    if repeated := _repeated(endpoint(one.settings) for one in members):
        raise Conflict(f"Another member of this pool already has the address {repeated}.")
    if len(monitors) > 1:
        raise Conflict(f"Pool {pool.id} already has the health monitor {monitors[0].id}.")
    allowed = _UDP_MONITORS if protocol == "UDP" else _TCP_MONITORS
    if monitors and monitors[0].settings["type"] not in allowed:
        raise BadRequest(f"The health monitor of a {protocol} pool must be one of {', '.join(allowed)}.")
