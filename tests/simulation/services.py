"""A tenant that creates, changes and deletes every declared kind of resource, as the contract's examples describe."""

import re
import time
from dataclasses import dataclass

import gevent
import requests
from botocore.exceptions import BotoCoreError, ClientError

from tests.contract import declared
from tests.contract.lab import Refused
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

KINDS_PER_SEED, MAX_OF_A_KIND, MEAN_PAUSE_S = 6, 2, 2.0
PURGE_S = 1200
# An example raises AssertionError if a resource does not become ready.
FAILURES = (Refused, ClientError, BotoCoreError, requests.RequestException, AssertionError)
# These attributes change without a request for the resource itself.
VARYING = re.compile(r"status|state|revision_number|launched_at|updated|progress|binding:|host_routes|hostId")
TRANSITIONAL = re.compile(r"BUILD|PENDING.*|(?!error).*ing|backing-up|restoring-backup")


@dataclass
class Known:
    """The acknowledged state of a resource. A value of None means that the outcome is unknown."""

    exists: bool | None
    content: object = None
    changed_at: float = 0.0


def _content(read):
    if not isinstance(read, dict):
        return read
    return {
        key: value for key, value in read.items() if isinstance(value, str | bytes | int) and not VARYING.search(key)
    }


class Services:
    def __init__(self, cloud, rng):
        self.cloud, self.rng, self.tenant, self.known, self._busy = cloud, rng, cloud.tenant(), {}, set()
        self.kinds = rng.sample(sorted(declared.OWNED), KINDS_PER_SEED)
        cloud.external_network  # noqa: B018 - A later creation could be lost in a restore.
        cloud.on_rollback.append(self._forget_since)

    def step(self):
        gevent.sleep(self.rng.expovariate(1 / MEAN_PAUSE_S))
        if self.cloud.is_rolling_back and self.cloud.has_address_conflict:  # The operator has asked the users to wait.
            return
        example = declared.example(kind := self.rng.choice(self.kinds))
        user = self.cloud.admin if example.by_admin else self.tenant
        own = [key for key, one in self.known.items() if key[0] == kind and one.exists and key not in self._busy]
        key = self.rng.choice(own) if self.rng.random() < len(own) / MAX_OF_A_KIND else None
        action = (
            self._create if key is None else self.rng.choice([self._delete, self._update][: 1 + bool(example.change)])
        )
        self._busy.add(key)
        self.cloud.request_begins.set()
        try:
            action(example, user, key or kind, self.cloud.rollbacks)
        except FAILURES as error:
            KERNEL.note(f"{action.__name__[1:]} {key or kind} has failed: {error}"[:400])
            KERNEL.counts["failed requests"] += 1
            assert not str(error).startswith("500 ") and "InternalError" not in str(error), error
        finally:
            self._busy.discard(key)

    def _record(self, key, rollbacks, exists, content=None):
        """Record an acknowledged change. One that overlaps with a return to an older database proves nothing."""
        is_certain = rollbacks == self.cloud.rollbacks and not self.cloud.is_rolling_back
        self.known[key] = Known(exists, content, time.monotonic()) if is_certain else Known(None)
        KERNEL.note(f"knows of {key}: exists={self.known[key].exists}, has content={content is not None}")

    def _create(self, example, user, kind, rollbacks):
        id = example.create(user, example.prepare(self.tenant))
        self._record(key := (kind, id), rollbacks, True)
        KERNEL.counts["acknowledged requests"] += 1
        self._busy.add(key)
        try:
            self.cloud.never_ready.add(id)
            example.wait(self.tenant, id)
            self.cloud.never_ready.remove(id)
            self._record(key, rollbacks, True, _content(example.read(self.tenant, id)))
        finally:
            self._busy.discard(key)

    def _update(self, example, user, key, rollbacks):
        self._record(key, rollbacks, True)
        example.update(user, key[1])
        KERNEL.counts["acknowledged requests"] += 1
        self._record(key, rollbacks, True, _content(example.read(self.tenant, key[1])))

    def _delete(self, example, user, key, rollbacks):
        self._record(key, rollbacks, None)
        example.delete(user, key[1])
        KERNEL.counts["acknowledged requests"] += 1
        self._record(key, rollbacks, False)

    def _forget_since(self, moment):
        self.tenant.ids.clear()
        self.known |= {key: Known(None) for key, one in self.known.items() if one.changed_at > moment}

    def complaints(self):
        """Yield what is lost, unusable or counted wrongly."""
        inventory = self.kinds and self.cloud.inventory(self.tenant)
        for kind in self.kinds:
            example = declared.example(kind)
            listed = example.list(self.tenant)
            ours = []
            for id in sorted(listed):
                ours += [id] * (yield from self._verify(example, kind, id))
            for (of, id), known in self.known.items():
                if of == kind and known.exists and id not in {*listed, *self.cloud.given_up}:
                    yield f"{kind}: {id} was acknowledged, and is lost"
            if inventory[kind] != len(ours):
                yield f"{kind}: the inventory counts {inventory[kind]}, but {ours} are listed"

    def settled(self):
        """Do nothing, because `complaints` has all rules of this workload."""

    def purge(self, storm):
        """Purge the project during a storm. If that fails, a second purge must remove everything."""
        cloud = self.cloud
        cloud.begin("purge", self.tenant)
        storm()
        wait_until(lambda: cloud.is_connected() and not cloud.operations(), cloud.operations, PURGE_S, 2)
        if cloud.rows(self.tenant):
            cloud.finish(cloud.begin("purge", self.tenant))
        assert not (rows := cloud.rows(self.tenant)), f"the purge has left {rows}"
        self.kinds, self.tenant = [], cloud.admin

    def _verify(self, example, kind, id):
        """Yield what is wrong with a listed resource, and return whether it belongs to the tenant."""
        known = self.known.get((kind, id), Known(None))
        try:
            read = example.read(self.tenant, id)
        except FAILURES as error:
            yield f"{kind}: {id} is listed, and unusable: {error}"
            return True
        shown = read if isinstance(read, dict) else {}
        if known.exists is False and "error" not in shown.get("status", "").lower():
            yield f"{kind}: {id} was deleted, and is listed: {read}"
        if TRANSITIONAL.fullmatch(shown.get("status", "")):
            yield f"{kind}: {id} is still {shown['status']}"
        if known.content not in (None, _content(read)):
            yield f"{kind}: {id} has changed from {known.content} to {_content(read)}"
        return shown.get("project_id", self.tenant.project_id) == self.tenant.project_id
