"""Gets OCI images into the cloud, looks for their updates, and builds the settings of their containers."""

from __future__ import annotations

import argparse
import getpass
import os
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

from nova0.cli.cloud import workflows
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.output import Progress
from nova0.cli.servers import adding_images, application_settings, host_view, platforms, servers
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects import oci
from nova0.oci_registry import Pull, PullFailed, Reference

_UPDATE_STATES = {
    True: ("current", ""),
    False: ("available", ""),
    None: ("unknown", "an earlier release pulled the image and recorded no digest; `nova0 update SERVER` records one"),
}


def user_data(args: argparse.Namespace) -> str:
    """Return the options of `launch` as the user data of an OCI container, in base64."""
    env, command = application_settings.env_of(args), application_settings.command_of(args)
    return oci.user_data_of(oci.Settings(env, command, application_settings.restart_of(args)))


class Latest(NamedTuple):
    """Describes the image that a tag names in its registry."""

    source: str
    digest: str
    is_current: bool | None  # It is None if the server's image has no recorded digest.
    image_id: str | None  # The project can use this image without a pull.
    is_local: bool = False  # Only this machine can pull the image.

    @property
    def described(self) -> str:
        return f"{_reference(self.source).name} ({oci.short_digest({oci.DIGEST_PROPERTY: self.digest})})"


def login_of(user: str | None) -> dict[str, str]:
    """Return a registry login as the API takes it. This asks for the password."""
    return {"username": user, "password": _password(user)} if user else {}


def latest(
    cloud: Cloud, server: dict[str, Any], application: dict[str, Any], url: str | None, login: dict[str, str]
) -> Latest:
    """Look up a reference, by default the server's tag, from the controller. If that fails, do it from this machine."""
    if not (url := url or application["source"]):
        example = f"nova0 update {servers.typed(server['name'])} IMAGE"
        raise Failure(f"the image of {server['name']} was not pulled from a registry: name one with `{example}`")
    reference, path = _reference(url), f"/servers/{server['id']}/application/check"
    try:
        found = cloud.post("nova0", path, {"reference": reference.url, **login})["version"]
        return Latest(found["source"], found["digest"], found["is_current"], found["image_id"])
    except NoCloud:
        raise
    except Failure as refusal:
        if server["tenant_id"] != cloud.project_id:  # Another project must not choose whom this machine contacts.
            raise
        try:
            digest = _local_digest(cloud, reference, ":".join(login.values()) or None)
        except PullFailed as error:
            why = refusal.message.partition(" `nova0 image add")[0]
            raise Failure(f"{reference.name} could not be checked: {error}. On the controller: {why}") from None
    image_id = next((one["id"] for one in _copies(cloud, reference) if one.get(oci.DIGEST_PROPERTY) == digest), None)
    is_current = (application["source"], application["digest"]) == (reference.url, digest)
    return Latest(reference.url, digest, is_current if application["digest"] else None, image_id, is_local=True)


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
    """Map the ID of each OCI container to "available", "current" or "unknown", and to the reason for "unknown"."""
    states = {}
    for server in listed:
        viewer = cloud if server["tenant_id"] == cloud.project_id else host_view.with_host_names(cloud)
        try:
            if application := application_settings.of_server(viewer, server["id"]):
                states[server["id"]] = _UPDATE_STATES[latest(viewer, server, application, None, {}).is_current]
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


def _local_digest(cloud: Cloud, reference: Reference, credentials: str | None) -> str:
    with tempfile.TemporaryDirectory(prefix="nova0-") as directory:
        return Pull(reference, platforms.main_architecture(cloud), Path(directory)).digest(credentials)


def _reference(url: str) -> Reference:
    try:
        return Reference.parse(url)
    except PullFailed as error:
        raise Failure(str(error), code=2) from None


def _password(user: str) -> str:
    return (
        getpass.getpass(f"Registry password of {user}: ") if sys.stdin.isatty() else sys.stdin.readline().rstrip("\r\n")
    )
