"""Imports an image. After a restart of the controller, the transfer starts again from its first byte."""

from __future__ import annotations

import logging
import time
from collections import Counter
from collections.abc import Callable
from typing import Any, ClassVar

import msgspec

from nova0.controller.caller import Caller
from nova0.controller.conductor.base import Commit, Done, Failed, FenceLost, Interrupted, RetryAfter
from nova0.controller.conductor.workflow import SLICE_S, Progress, Result, Workflow
from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.store import StoreUnavailable, Topic, notify
from nova0.controller.identity.credentials import Vault
from nova0.controller.image import download, imports, storage
from nova0.system import fair_share
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)

MAX_CONCURRENT = 40  # A transfer occupies a slot of the engine. The other slots remain free for servers and volumes.
RETRY_INTERVAL_S = 2.0

_transfers: Counter[str] = Counter()  # The number of running transfers of each project.


class ImportState(Progress, kw_only=True):
    image_id: str
    task_id: str
    wanted: imports.Wanted  # It has no URL, because a URL can contain credentials.
    secret: str = ""  # The encrypted URL. It is erased when the operation ends.
    other_images: list[str] = []  # The staged archive has these container images too.


class ImportImage(Workflow[ImportState]):
    """The request is authorized before it is recorded. The steps call no service, so they need no `caller`."""

    kind = "import-image"
    admin_only = False
    steps = ("transfer",)
    undo: ClassVar[dict[str, str]] = {"transfer": "clean_up"}

    @classmethod
    def start(
        cls,
        caller: Caller,
        get_image: Callable[[], ImageRow],
        *,
        kind: str,
        given: dict[str, Any],
        wanted: imports.Wanted,
    ) -> OperationRow:
        """Record a task of this type and input, and its operation. `get_image` checks access in the transaction."""
        context = caller.context
        secret = Vault(caller.services.state_dir).sealed(wanted.url) if wanted.url else ""

        def record() -> OperationRow:
            image = get_image()
            state = ImportState(
                label=image.name or image.id,
                stage="waiting",
                image_id=image.id,
                task_id=imports.create_task(context, image, kind, given, wanted),
                wanted=msgspec.structs.replace(wanted, url=None),
                secret=secret,
            )
            # Like the task, the operation belongs to the image's project, even if an administrator starts it.
            owner = RequestContext(
                request_id=context.request_id, user_id=context.user_id, project_id=image.owner or "", roles=frozenset()
            )
            return cls.record(owner, imports.subject_of(image.id), state)

        return caller.store.write(record)

    def transfer(self) -> Done | RetryAfter:
        state, state_dir = self.state, self.context.state_dir
        try:
            with storage.held(imports.lock_file(state_dir, state.image_id, state.task_id)) as lock:
                if not self.row.past_return and not self._try_transfer(lock):
                    return RetryAfter(seconds=RETRY_INTERVAL_S)
        except storage.UploadBusy:  # The cleanup after a restart holds the image's lock for a moment.
            return RetryAfter(seconds=RETRY_INTERVAL_S)
        except storage.ImageGone:
            raise Failed("The import failed: the image was deleted") from None
        except imports.FAILURES as error:
            if isinstance(error, download.DownloadFailed | imports.UnknownFormat):
                self._set_result("not downloaded")  # The client may still be able to download and upload the file.
            raise Failed(f"The import failed: {error}") from None
        except (FenceLost, Interrupted, StoreUnavailable):
            raise
        except Exception:
            LOG.exception("image %s: import %s failed", state.image_id, state.task_id)
            raise Failed("The import failed unexpectedly. Search the controller's log for this task's id.") from None
        offload(storage.remove_staged, state_dir, state.image_id)
        state.done = state.total
        self._set_result("imported")
        state.results += [Result(kind="image", id="", name=name, outcome="not added") for name in state.other_images]
        return Done()

    def _try_transfer(self, lock: int) -> bool:
        """Run the transfer, or return False if too many others are running."""
        state, project_id, services = self.state, self.row.project_id, self.context.services
        assert services is not None
        image = services.store.read(lambda: imports.image_of(state.task_id))
        if image is None:
            raise storage.ImageGone
        url = Vault(services.state_dir).opened(state.secret) if state.secret else None
        if state.secret and url is None:
            raise imports.ImportFailed("the key that encrypts its URL is lost; import the image again")
        if not fair_share.admits(MAX_CONCURRENT, used=_transfers.total(), own=_transfers[project_id]):
            return False
        wanted = msgspec.structs.replace(state.wanted, url=url)
        _transfers[project_id] += 1
        try:
            transfer = imports.Transfer(services, image, state.task_id, wanted=wanted, lock=lock, supervisor=self)
            transfer.run()
            if transfer.saved and wanted.name_after_tag:
                state.label, state.other_images = transfer.saved.tag or state.label, transfer.saved.others
        finally:
            _transfers[project_id] -= 1
            if not _transfers[project_id]:
                del _transfers[project_id]
        return True

    def report(self, stage: str, done: int, total: int) -> None:
        if stage == self.state.stage and time.monotonic() - self._progress_at < SLICE_S:
            return
        self._progress_at = time.monotonic()
        self.state.stage, self.state.done, self.state.total = stage, done, total

        def commit() -> None:
            OperationRow.change({"uuid": self.row.uuid}, data=self.data_to_store())
            self.publish(self.row)

        self.write(commit)

    def commit_success(self, commit: Commit) -> None:
        def unless_cancelled() -> None:
            if not OperationRow.change({"uuid": self.row.uuid, "cancel": None}, past_return=True):
                raise Interrupted
            commit()

        self.write(unless_cancelled)
        self.row.past_return = True

    def clean_up(self) -> Done:
        state, state_dir = self.state, self.context.state_dir
        message = "The import was cancelled." if self.row.cancel else self.row.error or imports.INTERRUPTED
        imports.lock_file(state_dir, state.image_id, state.task_id).unlink(missing_ok=True)
        imports.discard_data(self.context.store, state_dir, state.task_id, message)
        delete = state.wanted.delete_on_failure
        return Done(commit=lambda: imports.fail_task(state.task_id, message, delete_image=delete))

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        notify(Topic.IMAGES)  # If `clean_up` could not run, `imports.sweep` fails the task.

    def _set_result(self, outcome: str) -> None:
        self.state.results = [Result(kind="image", id=self.state.image_id, name=self.state.label, outcome=outcome)]
