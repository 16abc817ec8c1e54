"""Reads a path in a container as users copy it from Docker's instructions: PATH[/][:OPTION[,OPTION]...]."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

# These options change nothing on a Linux host without SELinux, or describe what nova0 does anyway.
_WITHOUT_EFFECT = {"z", "Z", "cached", "delegated", "consistent", "private", "rprivate"}
_PROPAGATION = {"shared", "rshared", "slave", "rslave"}
_KNOWN = {"ro", "rw", "nocopy", *_WITHOUT_EFFECT, *_PROPAGATION}
# Misspelled options and those of Podman must not become a part of the path either.
_RECOGNIZED = {"readonly", "read-only", "u", "o", "idmap", "noexec", "nosuid", "nodev", "rbind", *_KNOWN}


class MountPath(NamedTuple):
    path: str
    read_only: bool
    no_copy: bool


def split(text: str) -> tuple[str, list[str]]:
    """Return the text before its options, and the options. Other colons, and all before a slash, belong to the path."""
    parts = text.split(":")
    for at, part in enumerate(parts):
        words = ",".join(parts[at:]).split(",")
        if at and "/" not in "".join(words) and _RECOGNIZED & {one.strip().lower() for one in part.split(",")}:
            return ":".join(parts[:at]), words
    return text, []


def parse(text: str) -> MountPath:
    """Return a path without its final slash, and the meaning of its options. Raise ValueError if one is unsupported."""
    path, options = split(text)
    for option in options:
        if option in _PROPAGATION:
            raise ValueError(f"the mount option {option} is not supported, because mounts do not propagate: omit it")
        if option not in _KNOWN:
            raise ValueError(f"{option!r:.40} is not a mount option: use ro, rw or nocopy")
    if "ro" in options and "rw" in options:
        raise ValueError("the mount options ro and rw contradict each other: omit one")
    return MountPath(without_final_slash(path), "ro" in options, "nocopy" in options)


def without_final_slash(path: str) -> str:
    return path.rstrip("/") or path


def literal(path: str) -> str:
    """Return a form of a stored path whose end is not read as options."""
    return f"{path}/" if split(path)[1] else path


def intended(path: str) -> str | None:
    """Return the path that the user meant, if an earlier release has stored options as a part of it."""
    before, options = split(path)
    return without_final_slash(before) if options else None


def warnings(mounts: Iterable[tuple[str, str]]) -> list[str]:
    """Return a sentence for each pair of a description and a stored path that has options as a part of it."""
    return [
        f"{what} is mounted on {path}, so the files in {meant} are on the root disk: copy them to {path}, detach it, "
        f"and attach it on {meant}"
        for what, path in mounts
        if (meant := intended(path)) is not None
    ]
