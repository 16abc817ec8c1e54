"""The VPNs of a project as `nova0 vpn` handles them. A client's private key is made here and goes into its file."""

from __future__ import annotations

import base64
import itertools
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from nova0.cli import nouns
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.objects.fields import holds_control
from nova0.system import atomic_file

WAIT_S = 45.0  # longer than a host that missed the news takes to ask by itself
KEEPALIVE_S = 25  # what keeps a way through NAT open
Vpn = dict[str, Any]


class Project:
    """`name`: None for the caller's own. `network`: of which its VPN is meant. All raise Failure."""

    def __init__(self, cloud: Cloud, name: str | None, network: str | None) -> None:
        self._cloud, self.id = cloud, cloud.project_id
        if name not in (None, self.id, cloud.project_name):
            if not cloud.is_admin:
                raise Failure(f"{name} is not your project: to act as an administrator, set OS_CLOUD=nova0-admin")
            self.id = nouns.PROJECT.find(cloud, str(name))["id"]
        self._network_id = None
        if network is not None:
            every = list(cloud.pages("network", "/networks", "networks"))
            own = [one for one in every if one["project_id"] == self.id and one["name"] == network]
            self._network_id = nouns.chosen(own or every, network, "network")["id"]

    def servers(self) -> list[Vpn]:
        found = self._cloud.get("nova0", "/vpns", project_id=self.id)["vpns"]
        return [vpn for vpn in found if self._network_id in (None, vpn["network_id"])]

    def add_client(self, name: str | None, output: str | None, address: str | None, host: str | None) -> dict[str, Any]:
        """And the server, if there is none. Where that fails nothing of it is left."""
        if address is not None and not re.fullmatch(r"[A-Za-z0-9.:-]+", address):
            raise Failure(f"--endpoint {address}: give a name or an address, without a port")
        vpn = self._only()
        if vpn is not None and host not in (None, vpn.get("host")):
            raise Failure(
                "--host cannot move an existing VPN: `nova0 vpn --delete` deletes it and revokes all its clients"
            )
        taken = {client["name"] for client in vpn["clients"]} if vpn else set()
        names = (f"vpn{number}" for number in itertools.count(1))
        name = name or next(one for one in names if one not in taken and not Path(f"{one}.conf").exists())
        file = output or f"{name}.conf"
        if file != "-" and Path(file).exists():
            raise Failure(f"{file} already exists: choose another file with --output")
        made = ""
        try:
            if vpn is None:
                wanted = {"project_id": self.id, "network_id": self._network_id, "host": host}
                vpn = self._cloud.post("nova0", "/vpns", {"vpn": {k: v for k, v in wanted.items() if v}})["vpn"]
                made = f"/vpns/{vpn['id']}"
            key, path = X25519PrivateKey.generate(), f"/vpns/{vpn['id']}/clients"
            public = base64.b64encode(key.public_key().public_bytes_raw()).decode()
            client = self._cloud.post("nova0", path, {"client": {"name": name, "public_key": public}})["client"]
            made = made or f"{path}/{client['id']}"
            vpn = self._applied(vpn, "no client was added")
            if vpn["error"]:
                raise Failure(f"the VPN is not running: {vpn['error']}")
            if not (address or vpn["endpoint_address"]):
                raise Failure("the VPN's host has no externally reachable address: specify one with --endpoint")
            result = {**client, "vpn_id": vpn["id"], "routes": vpn["routes"], "endpoint": endpoint(vpn, address)}
            text = _config(key, client, vpn, result["endpoint"])
            if file == "-":
                return result | {"file": file, "config": text}
            _write(Path(file), text)
            return result | {"file": file}
        except BaseException:
            if made:
                with suppress(Failure):  # the first failure is the one to show
                    self._cloud.delete("nova0", made)
            raise

    def revoke(self, name: str) -> dict[str, Any]:
        """Returns when its host has done so."""
        vpn = self._existing()
        client = nouns.chosen(vpn["clients"], name, "client")
        self._cloud.delete("nova0", f"/vpns/{vpn['id']}/clients/{client['id']}")
        self._applied(vpn, f"{name} is revoked, but can connect until that host receives the change")
        return client

    def delete(self) -> Vpn:
        vpn = self._existing()
        self._cloud.delete("nova0", f"/vpns/{vpn['id']}")
        return vpn

    def _only(self) -> Vpn | None:
        found = self.servers()
        if len(found) > 1:
            raise Failure(f"the project has {len(found)} VPNs: select one with --network")
        return found[0] if found else None

    def _existing(self) -> Vpn:
        vpn = self._only()
        if vpn is None:
            raise Failure("there is no such VPN: `nova0 vpn --list` shows the project's VPNs")
        return vpn

    def _applied(self, vpn: Vpn, otherwise: str) -> Vpn:
        deadline = time.monotonic() + WAIT_S
        while (vpn := self._cloud.get("nova0", f"/vpns/{vpn['id']}")["vpn"])["status"] == "PENDING":
            if time.monotonic() > deadline:
                raise Failure(f"the VPN's host is not responding (see `nova0 agents`): {otherwise}")
            time.sleep(0.1)  # polling: the API does not announce what a host has applied
        return vpn


def endpoint(vpn: Vpn, address: str | None = None) -> str:
    address = address or vpn["endpoint_address"] or "?"
    return f"{f'[{address}]' if ':' in address else address}:{vpn['endpoint_port']}"


def _config(key: X25519PrivateKey, client: dict[str, Any], vpn: Vpn, where: str) -> str:
    lines = [
        "[Interface]",
        f"PrivateKey = {base64.b64encode(key.private_bytes_raw()).decode()}",
        f"Address = {client['address']}/32",
        f"MTU = {vpn['mtu']}",
        "",
        "[Peer]",
        f"PublicKey = {vpn['public_key']}",
        f"Endpoint = {where}",
        f"AllowedIPs = {', '.join(vpn['routes'])}",
        f"PersistentKeepalive = {KEEPALIVE_S}",
    ]
    if any(map(holds_control, lines)):  # wg-quick runs what a line of this file says, as root
        raise Failure("the API response contains invalid WireGuard settings, so no client file was written")
    return "".join(f"{line}\n" for line in lines)


def _write(path: Path, text: str) -> None:
    try:
        if not atomic_file.create(path, text):
            raise Failure(f"{path} already exists: choose another file with --output")
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}: choose another file with --output") from error
