"""Reads the image properties from a directory in the OCI image layout."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import msgspec

from nova0.objects import oci
from nova0.objects.capabilities import CONTAINER

MAX_CONFIG_BYTES = 65535
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


class InvalidImage(Exception):
    """The message is for the user."""


def platform_of(architecture: str) -> str:
    """Return the OCI name of a CPU architecture."""
    return _ARCHITECTURES.get(architecture, architecture)


def properties(layout: Path, name: str, architecture: str) -> dict[str, str]:
    """Return the image properties that describe the layout's first image. Raise InvalidImage."""
    try:
        manifest = _blob(layout, json.loads((layout / "index.json").read_bytes())["manifests"][0])
        config = _blob(layout, manifest["config"])
        platform = f"{config['os']}/{config['architecture']}"
        process = msgspec.json.encode(msgspec.convert(config.get("config") or {}, oci.ImageConfig))
    except (OSError, ValueError, LookupError, TypeError, RecursionError, msgspec.ValidationError):
        raise InvalidImage(f"{name} is not a container image, or its configuration is invalid") from None
    if platform != f"linux/{platform_of(architecture)}":
        raise InvalidImage(f"{name} is for {platform!r:.40}, but the hosts need linux/{platform_of(architecture)}")
    if len(process) > MAX_CONFIG_BYTES:
        raise InvalidImage(f"the image's command and environment have more than {MAX_CONFIG_BYTES} bytes")
    return {
        "hw_vm_mode": CONTAINER,
        "hw_architecture": architecture,
        oci.CONFIG_PROPERTY: json.dumps(json.loads(process)).replace("\x7f", "\\u007f"),
    }


def _blob(layout: Path, descriptor: Any) -> Any:
    with open(layout / "blobs/sha256" / Path(descriptor["digest"][7:]).name, "rb") as file:
        return json.loads(file.read(4 << 20))
