"""Chooses the image of this cloud that stands for one of AWS's public image parameters."""

from __future__ import annotations

import re

from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account
from nova0.controller.ec2.actions import regions
from nova0.controller.errors import AwsError
from nova0.objects.capabilities import VM, vm_mode

DEFAULT_TAG = "aws-default"
_DISTRIBUTIONS = {"ami-amazon-linux-latest": "amazonlinux", "canonical": "ubuntu", "debian": "debian"}


def architecture(properties: dict[str, str]) -> str:
    name = properties.get("hw_architecture") or properties.get("architecture") or "x86_64"
    return regions.ARCHITECTURES.get(name, name)


def resolve(account: Account, name: str) -> tuple[str, ImageRow]:
    """Return the ID and the row of the image for a parameter."""
    found = re.match("/aws/service/([^/]+)/.", name)
    if not found or found[1] not in _DISTRIBUTIONS:
        paths = ", ".join(f"/aws/service/{one}" for one in _DISTRIBUTIONS)
        raise AwsError("ParameterNotFound", f"nova0 has only the image parameters below {paths}.")
    if best := choose(account, _DISTRIBUTIONS[found[1]], is_arm="arm64" in name):
        return best
    raise AwsError("ParameterNotFound", "The cloud has no image for this parameter. Run `nova0 image add`.")


def choose(account: Account, distribution: str, *, is_arm: bool) -> tuple[str, ImageRow] | None:
    """Return the ID and the row of the best image. Only public images and the project's own are considered."""

    def rank(row: ImageRow) -> tuple[float, ...]:
        return (
            (architecture(row.properties) == "arm64") == is_arm,
            row.properties.get("os_distro") == distribution,
            DEFAULT_TAG in row.tags,
            row.name != "tiny",
            -row.created_at,  # A new answer would make Terraform replace instances, so the oldest image wins.
        )

    candidates = [
        (id, row)
        for id, row in account.all(kinds.IMAGE).items()
        if id.startswith("ami-")
        and row.status == "active"
        and row.disk_format != "iso"
        and not row.hidden
        and (row.visibility == "public" or row.owner == account.project_id)
        and (DEFAULT_TAG in row.tags or (vm_mode(row.properties) == VM and "base_image_ref" not in row.properties))
    ]
    return max(candidates, key=lambda one: rank(one[1]), default=None)
