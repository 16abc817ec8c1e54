"""One import into this cloud: its repeatable steps, its completion and its cleanup."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, BinaryIO
from urllib.parse import quote

from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.imports import exports, resources, security_groups
from nova0.cli.imports.journal import Journal, Record
from nova0.cli.imports.resources import VOLUMES
from nova0.cli.imports.source_cloud import SourceCloud
from nova0.cli.output import Progress
from nova0.cli.servers import adding_images, servers

MARK = "nova0:import"  # This property identifies the new server until the import has finished.
Upload = Callable[[str, str], dict[str, Any]]  # It takes a role and a name, and returns the new image of a disk.


class Job:
    """The import of the server, volume or image `name`. A role, such as "volume-2", identifies one of its disks."""

    def __init__(self, cloud: Cloud, journal: Journal, kind: str, name: str, progress: Progress) -> None:
        self.cloud, self.journal, self.kind, self.name, self.progress = cloud, journal, kind, name, progress
        self.source: SourceCloud | None = None

    @property
    def record(self) -> Record:
        return self.journal.record

    @contextmanager
    def running(self, fingerprint: str) -> Iterator[None]:
        """Begin or resume the import, and finish it after the block. Ctrl-C discards it, and a failure keeps it."""
        with adding_images.ending_by_signals(resources.SIGNALS):
            try:
                if self.record.fingerprint not in ("", fingerprint):
                    self.progress.stage("restarting", "the source has changed since the unfinished import")
                    self.discard()
                self.record.fingerprint = fingerprint
                self.record.origin = self.source.origin if self.source else None
                self.journal.save()
                yield
            except KeyboardInterrupt:
                self.abort("interrupted, but ", code=130)
                raise Failure("interrupted: nothing was imported, and nothing was left behind", code=130) from None
            except (Failure, OSError) as error:
                message, code = str(error).rstrip("."), getattr(error, "code", 1)
                if self.kind == "image":
                    self.abort(f"{message}, and ")
                    raise
                raise Failure(
                    f"{message}. The progress{self._temporary()} was kept: repeat the command to resume, or "
                    f"{self._how_to_abort()} to remove it",
                    code,
                ) from error.__cause__
            else:
                self.finish()
            finally:
                self.progress.end()

    def _temporary(self) -> str:
        origin, names = self.record.origin, ", ".join(sorted(self.record.exports))
        return f", including {names} in {origin.cloud}," if origin and names else ""

    def _how_to_abort(self) -> str:
        if self.kind == "image":
            return "repeat the command"
        return f"run `nova0 import --abort {'--volume ' * (self.kind == 'volume')}{servers.typed(self.name)}`"

    def abort(self, prefix: str = "", code: int = 1) -> None:
        """Discard the import. Raise Failure with the next step if that fails or is interrupted."""
        try:
            self.progress.stage("cleaning up", "Ctrl-C postpones this")
            self.discard()
        except (Failure, KeyboardInterrupt) as error:
            why = str(error) or "it was interrupted"
            raise Failure(
                f"{prefix}the cleanup{self._temporary()} is incomplete ({why}): {self._how_to_abort()}", code
            ) from None
        finally:
            self.progress.end()

    def refuse_taken_image(self) -> None:
        """Raise Failure if an image has the name of this import without belonging to it."""
        if not any(one["id"] in self.record.images.values() for one in resources.named(self.cloud, "image", self.name)):
            adding_images.refuse_taken(self.cloud, self.name)

    def finished_image(self, role: str) -> dict[str, Any] | None:
        """Return the image that an earlier run has uploaded completely."""
        if id := self.record.images.get(role):
            with suppress(NotFound):
                if (image := self.cloud.get("image", f"/images/{id}"))["status"] == "active":
                    return dict(image)
        return None

    def upload(self, role: str, body: dict[str, Any], data: BinaryIO, optional: dict[str, str]) -> dict[str, Any]:
        """Create an image. Each property in `optional` that this cloud refuses is recorded as omitted."""
        self._delete_image(role)
        id = self.record.images[role] = str(uuid.uuid4())
        self.journal.save()
        resources.create(self.cloud, "image", "/images", {"id": id, **body})
        headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
        for name, value in optional.items():
            patch = [{"op": "add", "path": "/" + name.replace("~", "~0").replace("/", "~1"), "value": value}]
            if refusal := resources.refusal(self.cloud, "PATCH", "image", f"/images/{id}", json=patch, headers=headers):
                self.record.omitted.add(f"the property {name!r} ({refusal})")
                self.journal.save()
        return adding_images.upload(self.cloud, id, data, self.progress)

    def _delete_image(self, role: str) -> None:
        if id := self.record.images.get(role):
            resources.delete(self.cloud, "image", f"/images/{id}")

    def volume(self, role: str, attributes: dict[str, Any], upload: Upload, *, bootable: bool) -> str:
        """Return the ID of the volume with a disk's data. It gets the name in `attributes` when the import finishes."""
        name = self.journal.temporary_name(role)
        self.record.volumes[name] = attributes["name"]
        self.journal.save()
        if not (volume := resources.available(self.cloud, "volume", name)):
            image = self.finished_image(role) or upload(role, name)
            self.progress.stage("creating the volume", attributes["name"])
            volume = resources.provide(self.cloud, "volume", name, attributes | {"imageRef": image["id"]})
        self.cloud.post(VOLUMES, f"/volumes/{volume['id']}/action", {"os-set_bootable": {"bootable": bootable}})
        self._delete_image(role)
        return str(volume["id"])

    def server(self) -> dict[str, Any] | None:
        """Return the server that this import has requested."""
        found = servers.called(self.cloud, self.name)
        return next((one for one in found if one["metadata"].get(MARK) == self.record.run.hex), None)

    def has_started(self) -> bool:
        """Return whether the new server has ever run. It may then have new data, so a later run must not delete it."""
        return bool((self.server() or {}).get("OS-SRV-USG:launched_at"))

    def delete_server(self) -> None:
        if server := self.server():
            with suppress(NotFound):
                self.cloud.post("compute", f"/servers/{server['id']}/action", {"forceDelete": None})
            for _ in resources.polls(f"the server {self.name}"):
                if not self.server():
                    break

    def remove_exports(self) -> None:
        """Delete the temporary resources in the source cloud."""
        if not (self.record.exports and (origin := self.record.origin)):
            return
        source = self.source
        if source is None or source.origin != origin:
            source = SourceCloud(origin.cloud, origin.region)
        if source.origin != origin:
            raise Failure(f"{origin.cloud} in clouds.yaml no longer refers to project {origin.project_id}")
        for name in self.record.exports:
            exports.remove(source, name)
        self.record.exports.clear()
        self.journal.save()

    def finish(self) -> None:
        """Give the volumes their names, and forget the import."""
        with resources.uninterrupted():
            for temporary, name in self.record.volumes.items():
                for volume in resources.named(self.cloud, "volume", temporary):
                    self.cloud.ask("PUT", VOLUMES, f"/volumes/{volume['id']}", json={"volume": {"name": name}})
            server = self.server() if self.kind == "server" else None
            self.journal.clear()
            if server:  # A server in some states refuses the change, and the property has no effect any more.
                with suppress(Failure):
                    self.cloud.delete("compute", f"/servers/{server['id']}/metadata/{MARK}")

    def discard(self) -> None:
        """Delete everything that the import has created. If one cloud is unreachable, the other is still cleaned."""
        self.journal.remove_downloads()
        try:
            self._discard_copies()
        except Failure:
            self.remove_exports()
            raise
        self.remove_exports()
        self.journal.clear()

    def _discard_copies(self) -> None:
        if self.kind == "server":
            self.delete_server()
        for name in self.record.volumes:
            resources.remove(self.cloud, "volume", name)
        for role in self.record.images:
            self._delete_image(role)
        if self.record.groups:
            security_groups.discard(self.cloud, self.record.groups)
        if self.record.key_pair:
            name, public_key = self.record.key_pair
            path = f"/os-keypairs/{quote(name, safe='')}"
            others = self.cloud.pages("compute", "/servers/detail", "servers")
            with suppress(NotFound):
                is_ours = self.cloud.get("compute", path)["keypair"]["public_key"].split() == public_key.split()
                if is_ours and all(one["key_name"] != name for one in others):
                    self.cloud.delete("compute", path)
