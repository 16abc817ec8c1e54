"""Lets backups and restores reach the files of shared directories. Only root and the node's user can call it."""

from __future__ import annotations

from nova0.controller.conductor.operation import OperationContext
from nova0.controller.recovery import catalog
from nova0.mesh.surface import SELF, Surface, call
from nova0.objects.fields import Size
from nova0.objects.share import Share
from nova0.objects.share_files import Entry, Page, Parts, Paths, RelativePath, SharedDirectory
from nova0.rpcapi.compute import ComputeAPI


class ShareFilesAgent(Surface):
    """Passes calls to the host of a share. ComputeAPI documents them."""

    topic = "share_files"

    def __init__(self, context: OperationContext) -> None:
        self._context = context

    @call(allow=SELF)
    def directories(self) -> list[SharedDirectory]:
        return self._context.store.read(catalog.shared_directories)

    @call(allow=SELF)
    def entries(self, share: Share, after: RelativePath | None) -> Page:
        return self._host(share).list_share(share, after)

    @call(allow=SELF)
    def read(self, share: Share, paths: Paths, start: Size) -> Parts:
        return self._host(share).read_share(share, paths, start)

    @call(allow=SELF)
    def has_files(self, share: Share) -> bool:
        return self._host(share).share_has_files(share)

    @call(allow=SELF)
    def begin_restore(self, share: Share, size: Size) -> None:
        self._host(share).begin_share_restore(share, size)

    @call(allow=SELF)
    def write(self, share: Share, parts: Parts) -> int:
        return self._host(share).write_share(share, parts)

    @call(allow=SELF)
    def end_restore(self, share: Share, top: Entry | None, replace: bool) -> str:
        return self._host(share).end_share_restore(share, top, replace)

    def _host(self, share: Share) -> ComputeAPI:
        return self._context.bus.stub(ComputeAPI, share.host or "")
