"""Downloads images into the caches of an aggregate's hosts, one host at a time."""

from __future__ import annotations

from nova0.controller.conductor.base import Done, Failed, HostSilent
from nova0.controller.conductor.workflow import Progress, Result, Workflow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import catalogue
from nova0.mesh.errors import MeshError
from nova0.objects.fields import one_line
from nova0.rpcapi.compute import ComputeAPI


class CacheState(Progress, kw_only=True):
    hosts: list[str]
    image_ids: list[str]
    readable_ids: list[str]  # The images with their kernels and ramdisks.


class CacheImages(Workflow[CacheState]):
    kind = "cache-images"
    steps = ("download", "report")
    surface = ComputeAPI

    @classmethod
    def allows(cls, host: str, image_id: str) -> bool:
        """Return whether a running operation needs the host to read the image. Call this in a transaction."""
        states = map(cls.state_of, OperationRow.where("state = 'running' AND kind = ?", cls.kind))
        return any(host in state.hosts and image_id in state.readable_ids for state in states)

    def download(self) -> Done:
        """Cache all images on the next host. A failure does not stop other images or hosts."""
        state = self.state
        if state.done == state.total:
            return Done()
        host, errors = state.hosts[state.done], []
        for image_id in state.image_ids:
            try:
                self._cache(host, image_id)
            except MeshError as error:
                errors.append(error.message)
                if isinstance(error, HostSilent):
                    break
        outcome = "failed" if errors else "cached"
        result = Result(kind="host", id=host, name=host, outcome=outcome, error=one_line("; ".join(errors)))
        state.results, state.done = [*state.results, result], state.done + 1
        return Done(next="download")

    def report(self) -> Done:
        if failed := sum(one.outcome == "failed" for one in self.state.results):
            raise Failed(f"{failed} of {self.state.total} hosts of {self.state.label} could not cache every image")
        return Done()

    def _cache(self, host: str, image_id: str) -> None:
        image = self.context.store.read(lambda: catalogue.ref(image_id))
        if image is None:
            raise Failed(f"image {image_id} is no longer active")
        self.next_round()
        self.ask(host, "cache_image", image)
