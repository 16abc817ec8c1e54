"""A cloud as the crash matrix, the explorer and the checker use it: by HTTP, SQL, and its machines' files."""

from __future__ import annotations

import itertools
import json
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import requests

from nova0.controller.db.operation_tables import UNFINISHED
from nova0.host.virt.driver import disk_name
from nova0.objects.instance import storage_of
from tests import stores
from tests.operations.installer import installer_iso
from tests.waiting import wait_until

HOST = "OS-EXT-SRV-ATTR:host"
APPLICATION_SOURCE = "docker://registry.test/app:latest"


@dataclass
class Asked:
    """One request that changes a server. `status` is None where no answer came."""

    server: str
    what: str
    status: int | None
    request_id: str = ""
    body: Any = None


class Client:
    """An administrator's. Subclasses bring the cloud up, and set these."""

    url: str
    session: requests.Session
    store_location: Any
    controller_dir: Path
    host_dirs: dict[str, Path]
    image: str
    network: str
    shared: Path | None = None  # the shared_storage_path of those that have one
    flavors = ("42", "84")
    marks_disks = False  # each root disk holds its server's id and name
    other_events = 30  # This many notifications may belong to operations that `history` lacks.
    pause_s, timeout_s = 0.005, 60.0  # of waiting

    def __init__(self) -> None:
        self.history: list[Asked] = []
        self.violations: list[str] = []
        self.fenced: set[str] = set()  # whatever runs there counts as switched off
        self.names = (f"s{number}" for number in itertools.count())

    def request(self, method: str, path: str, body: Any = None, version: str = "2.100") -> requests.Response:
        headers = {"X-OpenStack-Nova-API-Version": version}
        return self.session.request(method, self.url + path, json=body, headers=headers, timeout=90)

    def ask(
        self,
        server: str,
        what: str,
        method: str,
        path: str,
        body: Any = None,
        version: str = "2.100",
        api: str = "/v2.1",
    ) -> Asked:
        try:
            answer = self.request(method, f"{api}/servers/{server}{path}", body, version)
        except requests.RequestException:
            asked = Asked(server, what, None)
        else:
            shown = answer.json() if answer.content else None
            asked = Asked(server, what, answer.status_code, answer.headers["X-OpenStack-Request-Id"], shown)
        self.history.append(asked)
        return asked

    def act(self, server: str, action: str, body: Any = None) -> Asked:
        return self.ask(server, action, "POST", "/action", {action: body})

    def change_cdrom(self, server: str, **wanted: Any) -> Asked:
        return self.ask(server, "cdrom", "PUT", "/cdrom", {"cdrom": wanted}, api="/nova0/v1")

    def take_snapshot(self, server: str, name: str = "one", **more: Any) -> Asked:
        body = {"snapshot": {"name": name} | more}
        return self.ask(server, "createSnapshot", "POST", "/snapshots", body, api="/nova0/v1")

    def snapshots(self, server: str) -> dict[str, dict[str, Any]]:
        return {
            one["name"]: one for one in self.request("GET", f"/nova0/v1/servers/{server}/snapshots").json()["snapshots"]
        }

    def restore_snapshot(self, server: str, name: str = "one", **body: Any) -> Asked:
        path = f"/snapshots/{self.snapshots(server)[name]['id']}/restore"
        return self.ask(server, "restoreSnapshot", "POST", path, body, api="/nova0/v1")

    def delete_snapshot(self, server: str, name: str = "one") -> Asked:
        return self.ask(
            server, "deleteSnapshot", "DELETE", f"/snapshots/{self.snapshots(server)[name]['id']}", api="/nova0/v1"
        )

    def new_share(self, server: str, source: str = "/srv/media") -> str:
        """Share something of a server's host with its project, and return the share's name."""
        shown = self.show(server)
        body = {"name": f"of-{server[:8]}", "project_id": shown["tenant_id"], "host": shown[HOST], "source": source}
        return self.request("POST", "/nova0/v1/shares", {"share": body}).json()["share"]["name"]

    def attach_share(self, server: str, name: str) -> Asked:
        body = {"share": {"name": name, "restart": True}}
        return self.ask(server, "changeShares", "POST", "/shares", body, api="/nova0/v1")

    def new_application_image(self, digest: str = "", **config: Any) -> str:
        """Return the ID of an OCI image for a simulated host, as a pull of registry.test/app would describe it."""
        properties = {"img_oci_config": json.dumps({"Cmd": ["serve"]} | config), "img_oci_source": APPLICATION_SOURCE}
        body = {"name": "app", "disk_format": "raw", "container_format": "docker"} | properties
        body |= {"img_oci_digest": f"sha256:{digest}"} if digest else {}
        image = self.request("POST", "/image/v2/images", body).json()["id"]
        headers = {"Content-Type": "application/octet-stream"}
        answer = self.session.put(f"{self.url}/image/v2/images/{image}/file", bytes(512), headers=headers)
        assert answer.status_code == 204, answer.text
        return image

    @cached_property
    def application_image(self) -> str:
        return self.new_application_image()

    def change_settings(self, server: str, **settings: Any) -> Asked:
        return self.ask(server, "changeSettings", "PATCH", "/application", {"application": settings}, api="/nova0/v1")

    def new_iso(self, says: str = "a CD", **more: Any) -> str:
        """The id of a new image."""
        body = {"name": "cd", "disk_format": "iso", "container_format": "bare"} | more
        image = self.request("POST", "/image/v2/images", body).json()["id"]
        headers = {"Content-Type": "application/octet-stream"}
        answer = self.session.put(f"{self.url}/image/v2/images/{image}/file", installer_iso(says), headers=headers)
        assert answer.status_code == 204, answer.text
        return image

    @cached_property
    def iso(self) -> str:
        return self.new_iso()

    def new_volume(self, **more: Any) -> str:
        """Its id, once it is available."""
        answer = self.request("POST", "/volume/v3/volumes", {"volume": {"size": 1} | more})
        assert answer.status_code == 202, answer.text
        self.wait_idle()
        made = self.volume(answer.json()["volume"]["id"])
        assert made["status"] == "available", made
        return made["id"]

    def volume(self, id: str) -> dict[str, Any]:
        return self.request("GET", f"/volume/v3/volumes/{id}").json().get("volume", {"status": "gone"})

    def attach_volume(self, server: str, volume: str, version: str = "2.100", **more: Any) -> Asked:
        body = {"volumeAttachment": {"volumeId": volume} | more}
        return self.ask(server, "attach_volume", "POST", "/os-volume_attachments", body, version)

    def swap_volume(self, server: str, old: str, new: str, version: str = "2.100") -> Asked:
        body = {"volumeAttachment": {"volumeId": new}}
        return self.ask(server, "swap_volume", "PUT", f"/os-volume_attachments/{old}", body, version)

    def detach_volume(self, server: str, volume: str) -> Asked:
        return self.ask(server, "detach_volume", "DELETE", f"/os-volume_attachments/{volume}")

    def create(self, **more: Any) -> Asked:
        body = {
            "name": next(self.names),
            "imageRef": self.image,
            "flavorRef": self.flavors[0],
            "networks": [{"uuid": self.network}],
        }
        asked = self.ask("", "create", "POST", "", {"server": body | more})
        if asked.status == 202:
            asked.server = asked.body["server"]["id"]
        return asked

    def boot(self, **more: Any) -> str:
        asked = self.create(**more)
        assert asked.status == 202, asked
        assert self.rested(asked.server)["status"] == "ACTIVE", str(self.show(asked.server).get("fault"))
        return asked.server

    def do(self, server: str, action: str, body: Any = None) -> dict[str, Any]:
        """The server after an action that works."""
        asked = self.act(server, action, body)
        assert asked.status in (200, 202, 204), asked
        rested = self.rested(server)
        assert self.outcome(asked) == ("done", None), self.outcome(asked)
        return rested

    def outcome(self, asked: Asked) -> tuple[str, str | None]:
        """State and error of its operation: the server's, for those of its volumes bear the same request."""
        query = "SELECT state, error FROM operation WHERE request_id = ? ORDER BY subject_kind"
        return tuple(self.sql(query, asked.request_id)[0])

    def show(self, server: str) -> dict[str, Any]:
        return self.request("GET", f"/v2.1/servers/{server}").json().get("server", {"status": "gone"})

    def rested(self, server: str) -> dict[str, Any]:
        self.wait_idle()
        return self.show(server)

    def unfinished(self) -> list[Any]:
        return self.sql(f"SELECT kind, state, step, subject FROM operation WHERE state IN {UNFINISHED}")

    def wait_idle(self) -> None:
        wait_until(lambda: not self.unfinished(), self.unfinished, timeout_s=self.timeout_s, interval_s=self.pause_s)

    def fence(self, host: str, fenced: bool = True) -> None:
        self.fenced = self.fenced | {host} if fenced else self.fenced - {host}
        body = {"host": host, "binary": "nova-compute", "forced_down": fenced}
        assert self.request("PUT", "/v2.1/os-services/force-down", body, "2.11").ok

    def clear(self) -> None:
        """Delete all servers, volumes and snapshots, and let fenced hosts back in."""
        for host in self.fenced:
            self.fence(host, False)
        for (uuid,) in self.sql("SELECT uuid FROM instance WHERE deleted_at IS NULL"):
            assert self.act(uuid, "forceDelete").status in (202, 404)
        self.wait_idle()
        for (volume,) in self.sql("SELECT id FROM volume"):
            assert self.request("DELETE", f"/volume/v3/volumes/{volume}?cascade=true").status_code == 202
            self.wait_idle()
        for (image,) in self.sql("SELECT owner FROM image_properties WHERE key = 'instance_uuid'"):
            assert self.request("DELETE", f"/image/v2/images/{image}").status_code == 204

    def sql(self, statement: str, *values: Any) -> list[Any]:
        return stores.sql(self.store_location, statement, *values)

    def guests(self, host: str) -> dict[str, dict[str, Any]]:
        """By uuid, as its hypervisor has them: `power`, `disk`, `memory_mb`, and `macs` by tap."""
        file = self.host_dirs[host] / "fake-guests.json"
        return json.loads(file.read_text()) if file.exists() else {}

    def disk(self, host: str, server: str, disk: str | None = None) -> Path:
        """The file; by default that of its root disk."""
        if disk is None:
            disk = json.loads(self.sql("SELECT spec FROM instance WHERE uuid = ?", server)[0][0])["disk"]
        folder = self.shared / host if storage_of(disk) else self.host_dirs[host] / "instances"
        return folder / server / disk_name(disk)

    def taps(self, host: str) -> set[str] | None:
        """None where they can't be seen."""
        return None

    def connectors(self, host: str) -> set[str] | None:
        """Ids of attachments; None where they can't be seen."""
        return None

    def exports(self) -> list[tuple[str, str]] | None:
        """Volume and host of those that are open; None where they can't be seen."""
        return None

    def heal(self) -> None:
        """End the faults that last."""

    def compare(self) -> None:
        """Have hosts compare their guests with the store now, where that can be hastened."""
