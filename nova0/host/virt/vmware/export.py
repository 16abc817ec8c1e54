"""Copies a root disk from the datastore into a local VMDK file, for a snapshot or a resize."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from nova0.host.virt.vmware import vmdk
from nova0.host.virt.vmware.machines import Machine
from nova0.objects.states import PowerState
from nova0.system.threads import offload

NAME = "nova0-export"  # The temporary vSphere snapshot, the temporary disk and the local raw file have this name.


def export(machine: Machine, stem: str, scratch: Path, target: Path, check: Callable[[], None]) -> None:
    """Write the disk named `stem` to `target`. After a failure, the caller must call `clean_up`."""
    directory, is_attached = machine.directory, stem == machine.root_disk_name
    source = machine.root_disk.backing.fileName if is_attached else directory.path(f"{stem}.vmdk")
    if is_attached and machine.found.power_state == PowerState.RUNNING:
        # The guest then writes to a delta file, and ESXi releases its exclusive lock on the source.
        snapshot = machine.ref.CreateSnapshot_Task
        machine.session.run(snapshot, while_waiting=check, name=NAME, memory=False, quiesce=False)
    directory.copy_disk(source, NAME, check)
    _remove_snapshots(machine)
    directory.download_disk(NAME, scratch / NAME, check)
    vmdk.from_raw(scratch / NAME, target)
    clean_up(machine, scratch)


def clean_up(machine: Machine, scratch: Path) -> None:
    """Remove everything that an export creates temporarily."""
    offload((scratch / NAME).unlink, missing_ok=True)
    _remove_snapshots(machine)
    machine.directory.delete_disk(NAME)


def _remove_snapshots(machine: Machine) -> None:
    tree = machine.session.read(machine.ref, "snapshot")["snapshot"]
    nodes = list(tree.rootSnapshotList) if tree else []
    while nodes:
        node = nodes.pop()
        nodes += node.childSnapshotList
        if node.name == NAME:  # Merging the delta file can take long, and must not be cancelled.
            machine.session.run(node.snapshot.RemoveSnapshot_Task, while_waiting=lambda: None, removeChildren=False)
