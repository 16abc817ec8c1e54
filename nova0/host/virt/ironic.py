"""The `ironic` driver: a standalone Ironic deploys, powers and cleans the machines."""

from __future__ import annotations

import base64
import gzip
import time
from collections.abc import Callable
from typing import Annotated, Any, TypeVar

import gevent
import msgspec
import requests

from nova0.config import CONF
from nova0.host.virt.baremetal import machine
from nova0.host.virt.baremetal.driver import CAPABILITIES, BareMetalDriver
from nova0.host.virt.baremetal.machine import (
    Facts,
    Machine,
    MachineError,
    Payload,
    PowerAction,
    TemporaryError,
    poll,
    retry,
    step,
)
from nova0.objects.fields import Uuid

T = TypeVar("T")
API_VERSION = "1.47"  # It added the field automated_clean.
TIMEOUT_S = (5, 60)  # These limit connecting and reading.
LOCK_TIMEOUT_S = 30.0
# Ironic answers 409 while it works on a node, and 503 when it has no free worker. A proxy answers 502 or 504.
_TEMPORARY = (409, 502, 503, 504)
SOFT_OFF_TIMEOUT_S = 10  # A soft power-off locks the node, which must not delay a forced one for long.
OWNER = "nova0_server"  # This key of the node's `extra` equals its instance_uuid if nova0 has deployed it.
_POWER_TARGETS = {"on": "power on", "off": "power off", "shutdown": "soft power off"}
# These requests take a node through automated cleaning.
_CLEANS = dict.fromkeys(("active", "deploy failed", "wait call-back", "error"), "deleted") | {"manageable": "provide"}
_PREPARES = dict.fromkeys(("available", "clean failed"), "manage")
_TRANSIENT = ("deploying", "deleting", "deleted", "cleaning", "clean wait")


class _Node(msgspec.Struct):
    uuid: Uuid
    provision_state: Annotated[str, msgspec.Meta(max_length=64)]
    power_state: str | None
    maintenance: bool
    instance_uuid: str | None
    last_error: str | None
    extra: dict[str, Any]
    properties: dict[str, Any]


class _Port(msgspec.Struct):
    address: str


class _Ports(msgspec.Struct):
    ports: list[_Port]


class IronicMachine(Machine):
    def identify(self, *, is_new: bool) -> Facts:
        if self.enrolment.ramdisk_address:
            raise MachineError("the ironic driver does not support --ramdisk-address: configure that in Ironic")
        node = self._ours()
        if is_new and (node.provision_state != "available" or node.instance_uuid):
            raise MachineError("the node must be available and unused in Ironic")
        if (arch := node.properties.get("cpu_arch", "x86_64")) != "x86_64":
            raise self.error(f"the ironic driver does not support the architecture {arch}")
        reported = {
            "id": node.uuid,
            "macs": [port.address.lower() for port in self._get("/ports", _Ports).ports],
            "cpus": node.properties.get("cpus", 0),
            "memory_mb": node.properties.get("memory_mb", 0),
        }
        try:
            return msgspec.convert(reported, Facts, strict=False)
        except msgspec.ValidationError as error:
            raise self.error(f"Ironic's answer is not usable: {error}") from None

    def is_on(self) -> bool:
        state = self._ours().power_state
        if state not in ("power on", "power off"):
            raise MachineError("Ironic does not know the node's power state")
        return state == "power on"

    def request_power(self, action: PowerAction) -> None:
        timeout = {"timeout": SOFT_OFF_TIMEOUT_S} if action == "shutdown" else {}
        self._send("PUT", "/states/power", {"target": _POWER_TARGETS[action], **timeout})

    def deploy(self, payload: Payload, check: Callable[[], None]) -> int:
        def is_deployed() -> bool:
            check()
            node = self._ours()
            if node.provision_state not in ("deploying", "wait call-back", "active"):
                raise self._failure(node)
            return node.provision_state == "active"

        with step("reserving the node in Ironic"):
            # A deploy that a restart has interrupted also leaves the node in another state.
            if retry(self._ours).provision_state != "available":
                raise MachineError("the node is not available")
        with step("deploying with Ironic"), self.http.share({"image": payload.image}) as share:
            image = {
                "image_source": f"{share.url}/image",
                "image_type": "whole-disk",
                "image_disk_format": "raw",
                "image_os_hash_algo": "sha256",
                "image_os_hash_value": payload.image_sha256,
            }
            fields = {
                "/instance_uuid": payload.server,  # Ironic refuses this if the node already has an instance.
                f"/extra/{OWNER}": payload.server,
                "/instance_info": image,
                "/automated_clean": True,
            }
            changes = [{"op": "add", "path": path, "value": value} for path, value in fields.items()]
            retry(lambda: self._send("PATCH", "", changes))
            drive = base64.b64encode(gzip.compress(payload.config_drive.read_bytes())).decode()
            retry(lambda: self._send("PUT", "/states/provision", {"target": "active", "configdrive": drive}))
            poll(is_deployed, CONF.baremetal.deploy_timeout_s)
        self.set_power(on=False)  # Ironic starts the machine, but the server has no start permission yet.
        return 0

    def halt(self, server: str) -> None:
        """Ironic refuses power changes during a deploy, and the wipe aborts that deploy."""
        with step("reading the node"):
            node = retry(lambda: self._get("", _Node))
        if node.instance_uuid == server and node.provision_state == "active":
            self.set_power(on=False)

    def wipe(self, disks: int) -> None:
        # A request whose answer was lost may or may not have started the cleaning.
        is_requested = has_begun = False

        def is_clean() -> bool:
            nonlocal is_requested, has_begun
            node = self._ours()
            state = node.provision_state
            has_begun = has_begun or (is_requested and state not in _CLEANS)
            if has_begun and state == "available":
                return True
            if state in _TRANSIENT and not node.maintenance:
                return False
            if has_begun or node.maintenance or state not in (*_CLEANS, *_PREPARES):
                raise self._failure(node)
            if state in _CLEANS:
                self._send("PATCH", "", [{"op": "add", "path": "/automated_clean", "value": True}])
                is_requested = True
            elif node.instance_uuid:  # The deploy failed before it began.
                self._send("PATCH", "", [{"op": "remove", "path": one} for one in ("/instance_uuid", "/instance_info")])
            self._send("PUT", "/states/provision", {"target": _CLEANS.get(state) or _PREPARES[state]})
            has_begun = is_requested
            return False

        with step("cleaning with Ironic"):
            poll(is_clean, CONF.baremetal.wipe_timeout_s)
        self.set_power(on=False)

    def _ours(self) -> _Node:
        """Read the node. Fail if another client of Ironic uses it, so that nova0 neither stops nor erases it."""
        node = self._get("", _Node)
        if node.instance_uuid:
            is_foreign = node.instance_uuid != node.extra.get(OWNER)
        else:  # Clients of a standalone Ironic may deploy without an instance.
            is_foreign = node.provision_state in ("deploying", "wait call-back", "deploy failed", "active")
        if is_foreign:
            raise MachineError("another client of Ironic uses the node")
        return node

    def _failure(self, node: _Node) -> MachineError:
        state = "maintenance" if node.maintenance else node.provision_state
        return self.error(f"the node is in the state '{state}': {node.last_error or 'see the log of Ironic'}")

    def _get(self, path: str, kind: type[T]) -> T:
        try:
            return msgspec.json.decode(self._send("GET", path), type=kind)
        except msgspec.DecodeError as error:
            raise self.error(f"Ironic's answer is not usable ({error}): give the URL of one node") from None

    def _send(self, method: str, path: str, body: Any = None) -> bytes:
        given, deadline = self.enrolment, time.monotonic() + LOCK_TIMEOUT_S
        credentials = requests.auth.HTTPBasicAuth(given.username.encode(), given.password.encode())
        while True:
            try:
                answer = requests.request(
                    method,
                    given.url.rstrip("/") + path,
                    json=body,
                    headers={"X-OpenStack-Ironic-API-Version": API_VERSION, "Accept": "application/json"},
                    auth=credentials if given.username else None,
                    verify=given.verify,
                    timeout=TIMEOUT_S,
                    allow_redirects=False,
                )
            except requests.exceptions.SSLError:
                raise MachineError("the TLS connection to Ironic failed: enrol the node with --ca-file") from None
            except (OSError, ValueError):
                raise TemporaryError("Ironic is unreachable") from None
            if answer.status_code not in _TEMPORARY or time.monotonic() > deadline:
                break
            gevent.sleep(machine.POLL_INTERVAL_S)
        if answer.status_code == 401:
            raise MachineError("Ironic rejected the user name or password (Keystone is not supported)")
        if answer.status_code >= 300:
            kind = TemporaryError if answer.status_code in _TEMPORARY else MachineError
            raise self.error(f"Ironic answered with status {answer.status_code}: {answer.text}", kind)
        return answer.content


class IronicDriver(BareMetalDriver):
    name = "ironic"
    capabilities = CAPABILITIES
    machine_class = IronicMachine
