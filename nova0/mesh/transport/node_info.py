"""Which node information is used at all: what another node says of itself, or of a third, is checked here first."""

from __future__ import annotations

from nova0.mesh.transport import addresses
from nova0.mesh.wire import NodeInfo

MOST_NUMBER = 1 << 53
MOST_ADDRESS, MOST_VERSION, MOST_ROLES, MOST_TOPICS, MOST_TOPICS_TEXT = 64, 64, 16, 1024, 65_536


def is_name(node: str) -> bool:
    """host/process, each short (in bytes: together they name a file) and without anything that means something in a
    path."""
    host, slash, process = node.partition("/")
    return bool(slash) and all(
        0 < len(part.encode()) <= 64 and part.isprintable() and not set(part) & set("/~ ") for part in (host, process)
    )


def unsound(info: NodeInfo) -> str:
    """Why nothing is done with a info, whoever showed it; "" for one that is used. An address that is a name would be
    looked up by the thread that serves all sockets."""
    if len(info.key) != 32:
        return "its key is invalid"
    if info.address and not addresses.is_one(info.address):
        return f"its address {info.address[:MOST_ADDRESS]!r} is invalid"
    ports = (info.rpc_port, info.door_port, info.pub_port, info.inbox_port, info.stream_port)
    if not all(0 <= port <= 65535 for port in ports):
        return f"its ports {ports} are invalid"
    if not 0 <= info.boot <= MOST_NUMBER or not -1 <= info.serial <= MOST_NUMBER:
        return f"its start counter {info.boot} or serial {info.serial} is out of range"
    if not 0 <= info.speaks[0] <= info.speaks[1] <= MOST_NUMBER:
        return f"{info.speaks} is not a range of protocols"
    if len(info.version) > MOST_VERSION or len(info.roles) > MOST_ROLES:
        return "its version or list of roles is too long"
    if len(info.topics) > MOST_TOPICS or sum(map(len, (*info.roles, *info.topics))) > MOST_TOPICS_TEXT:
        return "its list of topics is too long"
    return ""


def is_newer(info: NodeInfo, than: NodeInfo) -> bool:
    return (info.boot, info.serial) > (than.boot, than.serial)


def place_of(info: NodeInfo) -> tuple[str, int, int]:
    return info.address, info.rpc_port, info.door_port
