"""TCP and UDP between namespaces: servers that say who calls, and connections that are kept open."""

from __future__ import annotations

import subprocess

from tests.vm.networks import python

_SERVER = """
import socket, sys, threading
def serve(link, who):
    while link.recv(9):
        link.sendall(who[0].removeprefix("::ffff:").encode() + b"\\n")
server = socket.create_server(("::", int(sys.argv[1])), family=socket.AF_INET6, dualstack_ipv6=True)
print("on")
while True:
    threading.Thread(target=serve, args=server.accept(), daemon=True).start()
"""
_CLIENT = """
import socket, sys
try:
    link = socket.create_connection((sys.argv[1], int(sys.argv[2])), 1.5)
except OSError:
    sys.exit()
print("on")
for line in sys.stdin:
    link.settimeout(float(line))
    try:
        link.send(b"?")
        print(link.recv(999).split()[-1].decode())
    except (OSError, IndexError):
        print()
"""
_RECEIVER = """
import socket, sys
link = socket.socket(type=socket.SOCK_DGRAM)
link.bind(("", int(sys.argv[1])))
link.setsockopt(0, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("224.0.0.251") + bytes(4))
print("on")
sys.stdin.read()
link.settimeout(0.3)
try:
    while True:
        print(link.recv(99).decode())
except OSError:
    pass
"""
_SENDER = """
import socket, sys
link = socket.socket(type=socket.SOCK_DGRAM)
link.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
for address in sys.argv[2:]:
    link.sendto(address.encode(), (address, int(sys.argv[1])))
print("sent")
"""
_ASKER = """
import socket, sys
link = socket.socket(socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET, socket.SOCK_DGRAM)
link.settimeout(2)
name = b"".join(bytes([len(part)]) + part.encode() for part in sys.argv[2].split(".")) + bytes(1)
question = bytes.fromhex("123401000001000000000000") + name + bytes([0, int(sys.argv[3]), 0, 1])
link.sendto(question, (sys.argv[1], 53))
print(link.recv(999)[len(question) + 12 :].hex())
"""


def serves(place, port: int) -> subprocess.Popen:
    """Until the namespace of `place` is closed."""
    return python(place.namespace, _SERVER, str(port))


class Connection:
    def __init__(self, place, address: str, port: int) -> None:
        self._child = python(place.namespace, _CLIENT, address, str(port))

    def seen_as(self, timeout_s: float = 1.5) -> str:
        """The address that the server sees; "" where it does not answer."""
        if not self._child.first:
            return ""
        self._child.stdin.write(f"{timeout_s}\n")
        self._child.stdin.flush()
        return self._child.stdout.readline().strip()

    def close(self) -> None:
        self._child.kill()
        self._child.communicate()


def seen_as(place, address: str, port: int) -> str:
    """The same of a new connection."""
    connection = Connection(place, address, port)
    try:
        return connection.seen_as()
    finally:
        connection.close()


def received(sender, addresses: list[str], port: int, *receivers) -> list[list[str]]:
    """For each receiver, the addresses of which it got the datagram, as often as it did."""
    children = [python(one.namespace, _RECEIVER, str(port)) for one in receivers]
    python(sender.namespace, _SENDER, str(port), *addresses).communicate()
    return [sorted(child.communicate()[0].split()) for child in children]


def resolved(place, server: str, name: str, kind: int = 1) -> bytes:
    """The data of the first answer. `kind`: 1 A, 12 PTR, 28 AAAA."""
    child = python(place.namespace, _ASKER, server, name, str(kind))
    child.communicate()
    return bytes.fromhex(child.first)
