"""Images whose bytes stay at the URL that a user gave. Each fetch of them is under the rules of `download`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.image import download
from nova0.controller.image.stores.base import ImageStore, ImageStoreFailed, Watch

declare(
    [
        cfg.BoolOpt(
            "http_store",
            default=False,
            help="Enable the read-only http image store, which leaves an image's data at its location on one of "
            "download_hosts. By default, the data is copied so that the image does not depend on the URL.",
        )
    ],
    group="image",
)


class HttpStore(ImageStore):
    name = "http"
    description = "At the URL of the image's location"
    read_only = True

    @staticmethod
    def is_enabled() -> bool:
        return bool(CONF.image.http_store)

    def url(self, image: ImageRow) -> str:
        return image.location or ""

    @contextmanager
    def opened(self, image: ImageRow, watch: Watch) -> Iterator[Iterator[bytes]]:
        try:
            with download.opened(self.url(image), watch) as (pieces, _):
                yield pieces
        except download.DownloadFailed as error:
            raise ImageStoreFailed(self.name, str(error)) from None
