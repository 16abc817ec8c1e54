"""Builds the images for containers and User-Mode Linux on this machine, and adds them to the cloud."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.output import Progress
from nova0.objects.capabilities import CONTAINER, UML

BUILDABLE = {CONTAINER: ("tiny", "debian"), UML: ("tiny",)}
_WORDS = {CONTAINER: "container", UML: "uml"}


class BuildFailure(Failure):
    """This machine cannot build the image."""


def name_of(base: str, vm_mode: str) -> str:
    """Return the name of an image's variant, such as debian-container."""
    return f"{base}-{_WORDS[vm_mode]}"


def command(vm_mode: str) -> str:
    """Return the arguments of `nova0` that build the tiny image for this kind of guest."""
    return f"image build tiny --{_WORDS[vm_mode]}"


def build(base: str, vm_mode: str, folder: Path, say: Callable[[str], None]) -> tuple[Path, dict[str, str], int]:
    """Return the new file, its image properties and the memory that it needs in MiB. Raise Failure."""
    from nova0.controller.image.distributions import MIN_RAM_MB
    from nova0.host.image import debian
    from nova0.host.image.tiny import CannotBuild, root_filesystem

    if base not in BUILDABLE[vm_mode]:
        name = name_of(base, vm_mode)
        raise Failure(f"there is no image {name}: add a root file system with `nova0 image add FILE --name {name}`")
    try:
        if base == "tiny":
            made = root_filesystem.build(folder, vm_mode, say)
            return made, root_filesystem.properties(vm_mode), root_filesystem.MIN_RAM_MB
        return debian.build_container(folder, say), debian.container_properties(), MIN_RAM_MB
    except CannotBuild as error:
        raise BuildFailure(f"the image {name_of(base, vm_mode)} cannot be built: {error}") from error


def add(cloud: Cloud, base: str, vm_mode: str, progress: Progress, *, public: bool, name: str = "") -> dict[str, Any]:
    """Build an image and return it as the cloud has it. Raise Failure."""
    from nova0.cli.servers import adding_images

    name = name or name_of(base, vm_mode)
    adding_images.refuse_taken(cloud, name)
    with adding_images.ending_by_signals(), tempfile.TemporaryDirectory(dir=adding_images.scratch_directory()) as work:
        Path(work).chmod(0o755)  # apt downloads as a user of its own.
        made, properties, min_ram_mb = build(base, vm_mode, Path(work), lambda line: progress.stage("building", line))
        source = adding_images.Source(place=str(made), name=name, properties=properties, min_ram_mb=min_ram_mb)
        return adding_images.add(cloud, source, public=public, progress=progress)
