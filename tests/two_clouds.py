"""Helpers for tests that copy from one cloud into another."""

import subprocess
from contextlib import contextmanager

import yaml

from nova0.cli.cloud.cloud import Cloud
from tests.unit.cli.test_up import NOVA0

LISTS = {
    "servers": ("compute", "/servers"),
    "images": ("image", "/images"),
    "volumes": ("block-storage", "/volumes"),
    "snapshots": ("block-storage", "/snapshots"),
    "security_groups": ("network", "/security-groups"),
}


def entry_of(box, name="nova0"):
    return yaml.safe_load(box.clouds.read_text())["clouds"][name]


def session(box, name="nova0"):
    cloud = Cloud(entry_of(box, name), name)
    cloud.sign_in()
    return cloud


def add_source(box, entry, file="clouds.yaml"):
    """Define the cloud `old` in the directory in which the box runs its commands."""
    (box.folder / file).write_text(yaml.safe_dump({"clouds": {"old": entry}}))


def inventory(box):
    """Return every resource and file that an import could leave behind."""
    cloud = session(box)
    found = {(key, one["name"], one["id"]) for key, place in LISTS.items() for one in cloud.pages(*place, key)}
    found |= {("keys", one["keypair"]["name"], "") for one in cloud.get("compute", "/os-keypairs")["keypairs"]}
    files = [*box.folder.glob("nova0-import-*"), *box.folder.glob("home/.local/state/nova0-imports/*.json")]
    return found | {("files", path.name, "") for path in files}


def added(box, before):
    return sorted((kind, name) for kind, name, _ in inventory(box) - before)


@contextmanager
def at_stage(box, stage, *words):
    """Start a command, and yield its process as soon as it reports this stage."""
    with subprocess.Popen(
        [*NOVA0, *words], env=box.environment, cwd=box.folder, stderr=subprocess.PIPE, text=True
    ) as one:
        try:
            assert any(stage in line for line in one.stderr), f"the command ended before {stage}"
            yield one
        finally:
            one.kill()
