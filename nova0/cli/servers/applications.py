"""Gets OCI images into the cloud, and looks for their updates."""

from __future__ import annotations

import getpass
import os
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.output import Progress
from nova0.cli.servers import adding_images, application_settings, host_view, platforms, servers
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects import oci
from nova0.oci_registry import RATE_LIMIT_NOTE, Found, Pull, PullFailed, RateLimited, Reference, recorded

_UPDATE_STATES = {
    True: ("current", ""),
    False: ("available", ""),
    None: ("unknown", "an earlier release pulled the image and recorded no digest; `nova0 update SERVER` records one"),
}


class Latest(NamedTuple):
    """Describes the image that a tag names in its registry."""

    source: str
    digest: str
    is_current: bool | None  # It is None if the server's image has no recorded digest.
    image_id: str | None  # The project can use this image without a pull.
    is_local: bool = False  # Only this machine can pull the image.
    health_check: dict[str, Any] | None = None  # It has the form of Docker's Healthcheck, if it was requested.

    @property
    def described(self) -> str:
        return f"{_reference(self.source).name} ({oci.short_digest({oci.DIGEST_PROPERTY: self.digest})})"


def login_of(user: str | None) -> dict[str, str]:
    """Return a registry login as the API takes it. This asks for the password."""
    return {"username": user, "password": _password(user)} if user else {}


def latest(
    cloud: Cloud,
    server: dict[str, Any],
    application: dict[str, Any],
    url: str | None,
    login: dict[str, str],
    *,
    with_health_check: bool = False,
) -> Latest:
    """Look up a reference, by default the server's tag, from the controller. If that fails, do it from this machine."""
    if not (url := url or application["source"]):
        example = f"nova0 update {servers.typed_for(cloud, server)} IMAGE"
        raise Failure(f"the image of {server['name']} was not pulled from a registry: name one with `{example}`")
    reference, path = _reference(url), f"/servers/{server['id']}/application/check"
    try:
        body = {"reference": reference.url, **login} | ({"with_health_check": True} if with_health_check else {})
        found = cloud.post("nova0", path, body)["version"]
        check = found.get("health_check")
        return Latest(found["source"], found["digest"], found["is_current"], found["image_id"], health_check=check)
    except NoCloud:
        raise
    except Failure as refusal:
        if server["tenant_id"] != cloud.project_id:  # Another project must not choose whom this machine contacts.
            raise
        if RATE_LIMIT_NOTE in refusal.message:
            raise
        try:
            digest, health_check = _look_up_locally(cloud, reference, ":".join(login.values()) or None)
        except PullFailed as error:
            why = refusal.message.partition(" `nova0 image add")[0]
            raise Failure(f"{reference.name} could not be checked: {error}. On the controller: {why}") from None
    image_id = next((one["id"] for one in _copies(cloud, reference) if one.get(oci.DIGEST_PROPERTY) == digest), None)
    is_current = (application["source"], application["digest"]) == (reference.url, digest)
    check = msgspec.to_builtins(health_check) if with_health_check else None
    return Latest(reference.url, digest, is_current if application["digest"] else None, image_id, True, check)


def source_of_update(cloud: Cloud, found: Latest, login: dict[str, str], progress: Progress) -> dict[str, str]:
    """Return the fields that name the image of an update. An image that the controller cannot pull is uploaded."""
    if found.image_id:
        return {"image_id": found.image_id}
    if not found.is_local:
        return {"reference": found.source, **login}
    try:
        return {"image_id": _upload(cloud, _reference(found.source), ":".join(login.values()) or None, progress)}
    except PullFailed as error:
        raise Failure(f"{found.described} was not pulled: {error}") from None


def update_states(cloud: Cloud, listed: list[dict[str, Any]]) -> dict[str, tuple[str, str]]:
    """Map the ID of each OCI container to "available", "current" or "unknown", and to the reason for "unknown".

    Each tag is checked once, and a registry is not contacted again after it has refused a request with status 429.
    """
    states, digests = {}, dict[str, str]()
    failures: dict[str, Failure] = {}  # The keys are references and registries.

    def newest(viewer: Cloud, server: dict[str, Any], application: dict[str, Any]) -> str:
        source = application["source"]
        registry = _reference(source).registry if source else ""
        if source not in digests:
            if failure := failures.get(source) or failures.get(registry):
                raise failure
            try:
                digests[source] = latest(viewer, server, application, None, {}).digest
            except Failure as error:
                if RATE_LIMIT_NOTE in error.message:
                    failures[registry] = Failure(str(RateLimited(registry)))
                elif source:
                    failures[source] = error
                raise
        return digests[source]

    # This machine checks a tag only for the user's own project, so those servers come first.
    for server in sorted(listed, key=lambda one: one["tenant_id"] != cloud.project_id):
        viewer = cloud if server["tenant_id"] == cloud.project_id else host_view.with_host_names(cloud)
        try:
            if application := application_settings.of_server(viewer, server["id"]):
                is_current = newest(viewer, server, application) == application["digest"]
                states[server["id"]] = _UPDATE_STATES[is_current if application["digest"] else None]
        except NoCloud:
            raise
        except Failure as failure:
            states[server["id"]] = "unknown", failure.message
    return states


def image_for(cloud: Cloud, url: str, user: str | None, progress: Progress) -> dict[str, Any]:
    """Return the newest copy of an OCI image that the project owns or that is public, or else pull the image."""
    copies = _copies(cloud, _reference(url))
    return max(copies, key=lambda one: one["created_at"]) if copies else pull(cloud, url, user, progress)


def _copies(cloud: Cloud, reference: Reference) -> list[dict[str, Any]]:
    return [
        one
        for one in cloud.pages("image", "/images", "images", container_format=oci.ARCHIVE, status="active")
        if one.get(oci.SOURCE_PROPERTY) == reference.url
        and (one["owner"] == cloud.project_id or one["visibility"] == "public")
    ]


def pull(cloud: Cloud, url: str, user: str | None, progress: Progress) -> dict[str, Any]:
    """Pull an image on the controller. If that fails, pull it on this machine and upload it, as for any other URL."""
    reference, login = _reference(url), login_of(user)
    operation = {"results": [{"outcome": "not downloaded"}]}
    progress.stage("pulling", reference.name)
    try:
        started = cloud.post("nova0", "/operations/import-oci", {"reference": reference.url, **login})
        workflows.wait(cloud, operation := started["operation"], quiet=True)
        image_id = started["image_id"]
    except Failure as refusal:
        if not operation["results"]:
            raise
        try:
            image_id = _upload(cloud, reference, ":".join(login.values()) or None, progress)
        except PullFailed as error:
            why = refusal.message.partition(" `nova0 image add")[0]
            raise Failure(f"{reference.name} was not pulled: {error}. On the controller: {why}") from None
    return dict(cloud.get("image", f"/images/{image_id}"))


def _upload(cloud: Cloud, reference: Reference, credentials: str | None, progress: Progress) -> str:
    # /tmp is often a small file system in memory.
    with tempfile.TemporaryDirectory(prefix="nova0-", dir=os.environ.get("TMPDIR") or "/var/tmp") as directory:  # noqa: S108
        pulled = Pull(reference, platforms.main_architecture(cloud), Path(directory))
        pulled.download(credentials, lambda size: progress.stage("pulling", f"{size / 1e6:.0f} MB"))
        attributes = {"name": reference.name, "disk_format": ROOT_TAR, "container_format": oci.ARCHIVE}
        attributes |= pulled.properties()
        with pulled.archive().open("rb") as file:
            return str(adding_images.add_pulled(cloud, file, attributes, progress)["id"])


def _look_up_locally(cloud: Cloud, reference: Reference, credentials: str | None) -> Found:
    with tempfile.TemporaryDirectory(prefix="nova0-") as directory:
        architecture = platforms.main_architecture(cloud)
        known = recorded(_copies(cloud, reference), architecture)
        return Pull(reference, architecture, Path(directory)).look_up(credentials, known)


def _reference(url: str) -> Reference:
    try:
        return Reference.parse(url)
    except PullFailed as error:
        raise Failure(str(error), code=2) from None


def _password(user: str) -> str:
    return (
        getpass.getpass(f"Registry password of {user}: ") if sys.stdin.isatty() else sys.stdin.readline().rstrip("\r\n")
    )
