"""Balances UDP flows with the kernel's NAT, reads their counters, and removes the flows of lost members."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Mapping
from ipaddress import ip_address

import msgspec

from nova0.host.balancers import relayed, udp_relay
from nova0.host.network import links
from nova0.host.network.firewall import nft
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.network.balancers import BalancerView, Listener, Member, MemberPool, Statistics
from nova0.system import programs

FAMILIES = {4: "ip", 6: "ip6"}
ACCOUNTING = "accounting"
RELAYED = 1  # This connection mark admits a flow to the relay.
PERSISTENCE_TIMEOUT_S = 360
MAX_CLIENTS, MAX_CLIENTS_PER_MEMBER = 1 << 18, 1 << 14  # Further clients are balanced without persistence.
_FLOW = re.compile(r" dport=(\d+) .*?src=(\S+) dst=\S+ sport=(\d+)")


def listeners(view: BalancerView) -> list[Listener]:
    """Return the UDP listeners."""
    return [one for one in view.listeners if one.protocol == "UDP"]


def table(view: BalancerView, healthy: Mapping[str, bool]) -> nft.Table:
    """Return the NAT rules. Counters and limits have their own chains, so that other changes do not reset them."""
    made = nft.Table(chains={ACCOUNTING: []})
    pools = {pool.id: pool for pool in view.pools}
    relays = {member.id: address for address, member in relayed.members(view).items()}
    clients = min(MAX_CLIENTS_PER_MEMBER, MAX_CLIENTS // (1 + sum(len(pool.members) for pool in view.pools)))
    balance = made.chains["balance"] = [nft.hook("nat", "prerouting", "dstnat")]
    made.chains["source"] = [nft.hook("nat", "postrouting", "srcnat"), "ct status dnat masquerade"]
    for listener in listeners(view):
        port, is_new = listener.protocol_port, "ct status & confirmed == 0"
        flows = f"meta l4proto udp ct original proto-dst {port}"
        if listener.connection_limit > 0:
            made.chains[f"limit_{listener.id}"] = [f"ct count over {listener.connection_limit} drop"]
            made.chains[ACCOUNTING].append(f"{flows} {is_new} jump limit_{listener.id}")
        made.chains[ACCOUNTING].append(f"{flows} goto count_{listener.id}")
        counted = (is_new, "ct direction original", "ct direction reply")
        made.chains[f"count_{listener.id}"] = [f"{match} counter" for match in counted]
        made.chains[f"errors_{listener.id}"] = ["counter drop"]
        if pool := pools.get(listener.default_pool_id or ""):
            for version in sorted({ip_address(vip).version for vip in view.vips}):
                if (chain := f"pool{version}_{pool.id}") not in made.chains:
                    made.add(_pool(chain, pool, _usable(pool, healthy), relays, version, clients))
                balance.append(f"meta nfproto ipv{version} udp dport {port} jump {chain}")
        balance.append(f"udp dport {port} goto errors_{listener.id}")
    return made


def statistics(view: BalancerView, namespace: str) -> dict[str, Statistics]:
    """Return the counters of the UDP listeners. An error is a datagram that had no member. Raise OSError."""
    counters: dict[str, list[dict[str, int]]] = {}
    for item in msgspec.json.decode(_run(namespace, "nft", "--json", "--terse", "list", "ruleset"))["nftables"]:
        if rule := item.get("rule"):
            counters.setdefault(rule["chain"], []).extend(one["counter"] for one in rule["expr"] if "counter" in one)
    active, found = Counter(port for port, _, _ in _flows(namespace)), {}
    for listener in listeners(view):
        match counters.get(f"count_{listener.id}"), counters.get(f"errors_{listener.id}"):
            case [new, received, sent], [errors]:
                found[listener.id] = Statistics(
                    active_connections=active[listener.protocol_port],
                    total_connections=new["packets"],
                    bytes_in=received["bytes"],
                    bytes_out=sent["bytes"],
                    request_errors=errors["packets"],
                )
    return found


def remove_stale_flows(view: BalancerView, healthy: Mapping[str, bool], namespace: str) -> None:
    """Delete the flows whose member is no longer in use, so that their next datagram is balanced again."""
    pool_ids = {one.protocol_port: one.default_pool_id for one in listeners(view)}
    pool_of = {member: pool.id for pool in view.pools for member in _usable(pool, healthy)}
    usable = {(pool_id, str(ip_address(one.address)), one.protocol_port) for one, pool_id in pool_of.items()}
    usable |= {(pool_of[one], local, udp_relay.PORT) for local, one in relayed.members(view).items() if one in pool_of}
    for port, address, member_port in set(_flows(namespace)):
        if (pool_ids.get(port), address, member_port) not in usable:
            flow = f"-p udp --orig-port-dst {port} --reply-src {address} --reply-port-src {member_port}"
            nft.forget_connections(*flow.split(), inside=namespace)


def _usable(pool: MemberPool, healthy: Mapping[str, bool]) -> list[Member]:
    """Return the members that may have flows, including those that are draining."""
    alive = [one for one in pool.members if healthy.get(one.id, True)]
    primary = [one for one in alive if not one.backup]
    return primary if any(one.weight for one in primary) else alive


def _pool(
    chain: str, pool: MemberPool, members: list[Member], relays: Mapping[str, str], version: int, max_clients: int
) -> nft.Table:
    made, family = nft.Table(chains={chain: []}), FAMILIES[version]
    shares, total, unit = [], 0, math.gcd(*(one.weight for one in members))
    for member in members:
        name, mark, address, port = f"member{version}_{member.id}", "", member.address, member.protocol_port
        if ip_address(address).version != version:
            mark, address, port = f"ct mark set {RELAYED}", relays[member.id], udp_relay.PORT
        target = f"{address}:{port}" if version == 4 else f"[{address}]:{port}"
        made.chains[name] = [f"meta l4proto udp {mark} dnat {family} to {target}"]
        if persistence := pool.session_persistence:
            mask, timeout = persistence.persistence_granularity, persistence.persistence_timeout
            client = f"{family} saddr" + (f" & {mask}" if mask and ip_address(mask).version == version else "")
            made.sets[name] = nft.Set(f"type ipv{version}_addr; flags dynamic, timeout; size {max_clients}")
            made.chains[name].insert(0, f"update @{name} {{ {client} timeout {timeout or PERSISTENCE_TIMEOUT_S}s }}")
            made.chains[chain].append(f"{client} @{name} goto {name}")
        if member.weight:
            first, total = total, total + member.weight // unit
            shares.append((f"{first}-{total - 1}" if total - first > 1 else str(first)) + f" : goto {name}")
    # nftables cannot compare the flow counts of members, so LEAST_CONNECTIONS is a weighted round robin too.
    key = {"SOURCE_IP": f"{family} saddr", "SOURCE_IP_PORT": f"{family} saddr . udp sport"}.get(pool.lb_algorithm)
    if shares:
        choice = f"jhash {key} mod {total} seed 0x1" if key else f"numgen inc mod {total}"
        made.chains[chain].append(f"{choice} vmap {{ {', '.join(shares)} }}")
    return made


def _flows(namespace: str) -> list[tuple[int, str, int]]:
    """Return the listener's port and the member's address and port for each flow."""
    listing = _run(namespace, "conntrack", "-L", "-p", "udp", "--dst-nat")
    return [(int(port), address, int(member_port)) for port, address, member_port in _FLOW.findall(listing)]


def _run(namespace: str, *command: str) -> str:
    done = programs.run([*links.entering(namespace), *command], env=ENVIRONMENT)
    if done.returncode:
        raise OSError(f"{command[0]} failed: {done.stderr[-300:]}")
    return done.stdout
