"""A volume in a pool that several hosts name goes to another of them when its host can't serve it: see decision 47.
No byte moves. Its generation rises, and once Ceph has that one the first host can change nothing."""

from __future__ import annotations

import logging
from collections.abc import Callable

from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.volume import work
from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.scheduler.pools import PoolView
from nova0.controller.volume.tables import VolumeRow

log = logging.getLogger(__name__)
Place = tuple[str, str]  # host, backend
IsSo = Callable[[str], bool]


def successors(is_alive: IsSo, is_down: IsSo, leaving: str = "") -> dict[Place, Place]:
    """In a transaction: for each shared pool of a host that is down or does not reach it, who is to go on. For a host
    that is `leaving` any other will do, for its volumes are lost without."""
    shared = [view for view in pools.everything(is_alive) if view.pool.shared]
    found = {}
    for view in shared:
        forced_down = is_alive(view.host) and not view.alive
        if view.host == leaving if leaving else (view.pool.trouble or forced_down or is_down(view.host)):
            others = [one for one in shared if one.pool.shared == view.pool.shared and one.host != view.host]
            best = max(others, key=lambda one: (_serves(one), not one.disabled, one.zone == view.zone), default=None)
            if best and (leaving or _serves(best)):
                found[view.host, view.pool.backend] = best.host, best.pool.backend
    return found


def take_over(store: Store, is_alive: IsSo, is_down: IsSo) -> int:
    """The number of volumes that got another host."""

    def due() -> dict[Place, Place]:
        places = set(VolumeRow.select(VolumeRow.host, VolumeRow.backend).distinct().tuples())
        return {old: new for old, new in successors(is_alive, is_down).items() if old in places} if places else {}

    return store.write(lambda: hand_over(due())) if store.read(due) else 0


def hand_over(places: dict[Place, Place]) -> int:
    """In a transaction. All of a place go together, so a copy that is being made stays beside its source."""
    count = 0
    for (host, backend), (next_host, next_backend) in places.items():
        _owe_copies(host, backend)
        change = VolumeRow.update(host=next_host, backend=next_backend, generation=VolumeRow.generation + 1)
        if moved := change.where(VolumeRow.host == host, VolumeRow.backend == backend).execute():
            log.warning("%s takes over %d volume(s) of the pool %s from %s", next_host, moved, backend, host)
            count += moved
    return count


def _owe_copies(host: str, backend: str) -> None:
    """Copies that work under way has on that host are of no use now, and their volume's delete does not come there."""
    for operation in OperationRow.where(f"subject_kind = 'volume' AND state IN {UNFINISHED}"):
        data = operation.data
        parts = data.get("parts", [])[data.get("done", 0) :]
        if copy_id := parts[0][2] if parts else data.get("copy"):
            ends = (operation.subject, data.get("target", ""))
            for row in VolumeRow.where("id IN (?, ?) AND host = ? AND backend = ?", *ends, host, backend):
                work.drop_copy_later(operation, row, copy_id)


def _serves(view: PoolView) -> bool:
    return view.alive and not view.pool.trouble
