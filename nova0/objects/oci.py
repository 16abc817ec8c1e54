"""Describes the process of a container that runs an OCI image.

The image's settings are JSON in one of its properties, and the server's settings are JSON in its user data.
"""

from __future__ import annotations

import base64
import posixpath
from collections.abc import Collection, Iterable
from typing import Annotated, Literal, NamedTuple

import msgspec
from msgspec import Meta

from nova0.objects.fields import Line, Name, Word

CONFIG_PROPERTY = "img_oci_config"
DIGEST_PROPERTY = "img_oci_digest"  # This identifies the version of an image, as sha256:HEX.
SOURCE_PROPERTY = "img_oci_source"  # This is the reference from which the image was pulled.
EXIT_NOTE = "nova0: the program "  # The host writes a line with this text to the console log whenever the program ends.
ARCHIVE = "docker"  # An image with this container format is an OCI archive. A snapshot of its server is a plain tar.
WATCH_S, MAX_WATCH_S = 15, 3600  # After an update, the program must stay up for this time.

_Words = Annotated[list[Annotated[str, Meta(pattern=r"\A[^\x00]*\Z", max_length=32768)]], Meta(max_length=1024)]


class ImageConfig(msgspec.Struct, frozen=True, rename="pascal", omit_defaults=True):
    """Has the fields of the OCI image configuration that nova0 applies."""

    entrypoint: _Words | None = None
    cmd: _Words | None = None
    env: _Words | None = None
    user: Name | None = None
    working_dir: Line | None = None
    stop_signal: Word | None = None
    volumes: Annotated[dict[Line, dict[str, object] | None], Meta(max_length=1024)] | None = None  # The keys are paths.


class Settings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    env: Annotated[dict[str, str], Meta(max_length=1024)] = {}
    command: _Words = []  # It replaces the image's Cmd, and follows its Entrypoint.
    restart: Literal["no", "on-failure", "always"] = "no"


class Process(NamedTuple):
    command: list[str]
    env: dict[str, str]
    user: str
    directory: str
    stop_signal: str
    restart: str


def is_oci(image_properties: dict[str, str]) -> bool:
    return CONFIG_PROPERTY in image_properties


def is_same_version(first: dict[str, str], second: dict[str, str]) -> bool:
    """Return whether the properties of two images have the same digest and the same reference."""
    keys = DIGEST_PROPERTY, SOURCE_PROPERTY
    return DIGEST_PROPERTY in first and all(first.get(key) == second.get(key) for key in keys)


def short_digest(image_properties: dict[str, str]) -> str:
    """Return the digest as `docker images` shows it, or "" if the image has none."""
    return image_properties.get(DIGEST_PROPERTY, "").removeprefix("sha256:")[:12]


def image_config(image_properties: dict[str, str]) -> ImageConfig:
    """Return the settings of an OCI image. Raise ValueError."""
    try:
        return msgspec.json.decode(image_properties[CONFIG_PROPERTY], type=ImageConfig)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"the image property {CONFIG_PROPERTY} is invalid: {error}") from None


def settings_of(user_data: str | None) -> Settings:
    """Return the settings in a server's user data, which is in base64. Raise ValueError."""
    try:
        return msgspec.json.decode(base64.b64decode(user_data or "").strip() or b"{}", type=Settings)
    except (msgspec.DecodeError, ValueError) as error:
        raise ValueError(
            f"an OCI container has no cloud-init, so its user data must be JSON with env, command or restart ({error})"
        ) from None


def user_data_of(settings: Settings) -> str:
    return base64.b64encode(msgspec.json.encode(settings)).decode()


def unmounted_volumes(
    image_properties: dict[str, str], mount_points: Collection[str], more: Iterable[str] = ()
) -> list[str]:
    """Return the image's VOLUME paths and `more` if they are on the root disk, because no mount contains them."""
    wanted = (*(image_config(image_properties).volumes or ()), *more)
    paths = {posixpath.normpath("/" + path.lstrip("/")) for path in wanted}
    mounts = tuple(f"{posixpath.normpath(path)}/" for path in mount_points if path)
    return sorted(path for path in paths if not f"{path}/".startswith(mounts))


def process(image_properties: dict[str, str], user_data: str | None) -> Process:
    """Combine the settings of an image and of a server, whose user data is in base64. Raise ValueError."""
    image, settings = image_config(image_properties), settings_of(user_data)
    if not (command := [*(image.entrypoint or ()), *(settings.command or image.cmd or ())]):
        raise ValueError("the image has no command: give one")
    env = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
    env |= dict(one.partition("=")[::2] for one in image.env or ()) | settings.env
    for name, value in env.items():
        if not name or "=" in name or set(name + value) & set("\0\r\n"):  # LXC's configuration has no escapes.
            raise ValueError(f"the environment variable {name!r:.80} has an invalid name or contains a line break")
    directory = "/" + (image.working_dir or "").lstrip("/")
    return Process(command, env, image.user or "", directory, image.stop_signal or "SIGTERM", settings.restart)
