"""The controller's image stores: whether they answer, and which images no backup has."""

from __future__ import annotations

import socket
import subprocess

from nova0.cli.failure import Failure
from nova0.cli.machine import state
from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.system import programs


def pull_sandbox(look: Look) -> list[Finding]:
    """Try the network namespace in which the controller runs skopeo, and return a warning if that fails."""
    if not look.program("skopeo"):
        return []
    ours, theirs = socket.socketpair()
    with ours, theirs:
        command = [*programs.python_module("nova0.system.proxied"), str(theirs.fileno()), "/bin/true"]
        done = subprocess.run(command, pass_fds=[theirs.fileno()], capture_output=True, text=True, check=False)
    found, _, remedy = done.stderr.strip().rpartition(": ")
    return [Finding("OCI pulls through the API", WARNING, found, remedy)] if done.returncode else []


def check(look: Look) -> list[Finding]:
    from nova0.controller.db import access
    from nova0.controller.db.store import StoreUnavailable
    from nova0.controller.db.witness import StoreRefused
    from nova0.controller.image import storage
    from nova0.controller.image.stores import enabled
    from nova0.controller.image.stores.base import ImageStoreFailed
    from nova0.controller.recovery import archive

    try:
        if state.is_hosts(look.state_path):  # hosts may have the same file of options
            return []
        with access.snapshot(look.state_path) as store:
            elsewhere = list(archive.images_elsewhere(store).values())
    except (Failure, OSError, StoreRefused, StoreUnavailable):
        elsewhere = []  # the check of the store says so
    findings = pull_sandbox(look)
    for name in sorted({*enabled.names(), enabled.default(), *",".join(elsewhere).split(",")} - {storage.FILE, ""}):
        count = sum(name in stores.split(",") for stores in elsewhere)
        unsaved = f"images that `nova0 backup PATH` skips because they are not also in the file store: {count}"
        try:
            enabled.get(look.state_path, name).check()
            findings.append(Finding(f"image store {name}", OK, unsaved))
        except ImageStoreFailed as error:
            findings.append(
                Finding(f"image store {name}", WARNING, f"{error} {unsaved}", "see docs/how-to/image-stores.md")
            )
    return findings
