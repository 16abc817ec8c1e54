"""Describes a test cloud to its clients."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from nova0.cli.cloud import aws, clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.system import atomic_file


def entries(url: str, passwords: Mapping[str, str]) -> dict[str, dict[str, Any]]:
    """Return the entries of clouds.yaml, given the password of each user."""
    return {name: clouds.entry(url, user, passwords[user]) for name, user in clouds.NAMES.items()}


def describe(folder: Path, url: str, demo: Cloud, admin: Cloud) -> dict[str, Any]:
    """Write clouds.yaml into `folder`, and return the cloud's facts. An AWS key is created if demo has none."""
    path, both = folder / "clouds.yaml", {"nova0": demo.entry, "nova0-admin": admin.entry}
    atomic_file.write(path, json.dumps({"clouds": both}, indent=2) + "\n", 0o600, sync=False)  # JSON is YAML
    return {
        "url": url,
        "folder": str(folder),
        "environment": {"OS_CLIENT_CONFIG_FILE": str(path), "OS_CLOUD": "nova0"},
        "aws_environment": aws.environment(demo),
        "clouds": both,
        "token": admin.token,
    }
