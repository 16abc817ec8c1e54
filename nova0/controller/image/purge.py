"""The part of the image service in the purge of a project."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from nova0.controller import ownership
from nova0.controller.caller import Caller
from nova0.controller.image.service import images

_USES = (
    """SELECT 'image ' || image.id, image.owner, 'the shelved server ' || i.uuid, i.project_id FROM instance AS i
        JOIN image ON image.id IN (i.kernel_id, i.ramdisk_id, i.shelved_image_id) AND image.deleted_at IS NULL
        WHERE i.deleted_at IS NULL AND (i.shelved_image_id IS NOT NULL OR substr(i.vm_state, 1, 7) = 'shelved'
            OR substr(i.task_state, 1, 8) = 'shelving')""",
)


def obstacles(project_ids: Sequence[str], alive: set[str]) -> Iterator[str]:
    """Describe what other projects depend on. Call this inside a transaction."""
    for query in _USES:
        yield from ownership.foreign_uses(project_ids, query)


def delete_image(caller: Caller, id: str) -> None:
    """Delete an image even if it is protected."""
    images.update(caller, id, [images.Change("replace", "protected", False)])
    images.delete(caller, id)
