"""One WireGuard device: the kernel's, or else that of a wireguard-go which is nobody's child and outlives the agent.

Its UDP socket is always in the host's namespace, wherever the device is.
"""

from __future__ import annotations

import base64
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from nova0.host.network import links
from nova0.host.network.requirements import ENVIRONMENT, PATH
from nova0.objects.errors import NetworkError
from nova0.objects.fields import holds_control
from nova0.system import atomic_file, programs
from nova0.system.daemons import Daemon, wait_until
from nova0.system.packages import local_name

SOCKETS = Path("/var/run/wireguard")  # where wg looks for a wireguard-go: one folder for all namespaces
WAIT_S = 10.0


class Peer(NamedTuple):
    """`address`: the only one that it may send from, and what is sent to it. `endpoint`: "" where it calls first."""

    public_key: str
    address: str
    endpoint: str = ""


class Device:
    """Its private key is the file `key` in `directory`, made when it is first needed."""

    def __init__(self, host: str, name: str, directory: Path) -> None:
        self.host, self.name, self._key_file = host, name, directory / "key"
        self._configured = ""
        self._private: X25519PrivateKey | None = None

    def public_key(self) -> str:
        """Raises NetworkError, OSError."""
        return base64.b64encode(self._key().public_key().public_bytes_raw()).decode()

    def make(self, inside: str = "") -> None:
        """A new one, down and without peers; `inside`: the path of the namespace that it is for. Raises
        NetworkError."""
        self._need("wg", "wireguard-tools")
        self.stop()
        there = ["netns", inside] if inside else []
        done = programs.run(["ip", "link", "add", "name", self.name, *there, "type", "wireguard"], env=ENVIRONMENT)
        if not done.returncode:
            return
        self._need("wireguard-go", "wireguard-go (this kernel does not support WireGuard)")
        programs.run(["setsid", "--fork", "wireguard-go", "-f", self.name], env={"PATH": PATH, "LOG_LEVEL": "silent"})
        if not wait_until(self._socket.exists, WAIT_S):
            self.stop()
            raise NetworkError(
                f"{self.host}: wireguard-go did not create a device: run `wireguard-go -f {self.name}` to see why"
            )
        if inside:
            links.change(self.host, f"creating {self.name}", "ip", [f"link set dev {self.name} netns {inside}"])

    def configure(self, port: int, peers: Iterable[Peer], inside: str = "") -> None:
        """Exactly these peers; sessions of those that stay go on. Raises NetworkError, OSError."""
        key = base64.b64encode(self._key().private_bytes_raw()).decode()
        lines = ["[Interface]", f"PrivateKey = {key}", f"ListenPort = {port}"]
        for peer in peers:
            if holds_control("".join(peer)):
                raise NetworkError(f"{self.host}: {self.name}: a peer has an invalid value: {peer!r:.200}")
            lines += ["[Peer]", f"PublicKey = {peer.public_key}", f"AllowedIPs = {peer.address}"]
            lines += [f"Endpoint = {peer.endpoint}"] if peer.endpoint else []
        text = "".join(f"{line}\n" for line in lines)
        if text == self._configured:
            return
        self._need("wg", "wireguard-tools")
        self._configured = ""
        command = [*links.entering(inside), "wg", "syncconf", self.name, "/dev/stdin"]
        try:
            done = programs.run(command, text, env=ENVIRONMENT, timeout_s=WAIT_S)
        except subprocess.TimeoutExpired:
            self.stop()
            raise NetworkError(
                f"{self.host}: the wireguard-go process of {self.name} hung and will be restarted"
            ) from None
        if done.returncode:
            words = " ".join(done.stderr.replace(key, "...").split())[-300:]
            raise NetworkError(
                f"{self.host}: WireGuard on UDP port {port}: {words}: check whether another program uses that port"
            )
        self._configured = text

    def stop(self) -> None:
        """End its wireguard-go, if it has one; the device goes with that."""
        self._configured = ""
        Daemon(lambda process: process.arguments[:3] == ["wireguard-go", "-f", self.name]).stop()
        self._socket.unlink(missing_ok=True)

    @property
    def _socket(self) -> Path:
        return SOCKETS / f"{self.name}.sock"

    def _key(self) -> X25519PrivateKey:
        if self._private is None:
            self._private = self._read_key()
        return self._private

    def _read_key(self) -> X25519PrivateKey:
        if not self._key_file.exists():
            self._key_file.parent.mkdir(parents=True, exist_ok=True)
            atomic_file.create(self._key_file, base64.b64encode(X25519PrivateKey.generate().private_bytes_raw()))
        try:
            return X25519PrivateKey.from_private_bytes(base64.b64decode(self._key_file.read_bytes()))
        except ValueError:
            raise NetworkError(
                f"{self.host}: {self._key_file} does not contain a valid key: remove it, and nova0 generates a new one"
            ) from None

    def _need(self, program: str, package: str) -> None:
        if shutil.which(program, path=PATH) is None:
            raise NetworkError(f"{self.host}: {program} was not found: install {local_name(package)}")
