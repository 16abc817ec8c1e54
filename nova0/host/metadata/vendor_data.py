"""What the operator tells every guest of this host, as vendor_data.json."""

from __future__ import annotations

from functools import cache
from typing import Any

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.objects.errors import DriverError

MOST_BYTES = 64 << 10

declare(
    [
        cfg.StrOpt(
            "vendordata_jsonfile_path",
            help="JSON file served as vendor data to all guests on this host, through the metadata service and config "
            'drives. cloud-init runs the value of its "cloud-init" key. The file is read at startup.',
        )
    ],
    group="api",
)


def configured() -> Any:
    """In plain values; None where there is none. Raises DriverError."""
    path = CONF.api.vendordata_jsonfile_path
    return _read(path) if path else None


@cache
def _read(path: str) -> Any:
    try:
        with open(path, "rb") as file:
            text = file.read(MOST_BYTES + 1)
        if len(text) > MOST_BYTES:
            raise OSError(f"the file is larger than {MOST_BYTES} bytes")
        return msgspec.json.decode(text)
    except (OSError, msgspec.DecodeError) as error:
        raise DriverError(f"vendordata_jsonfile_path {path}: {error}: fix the file, or unset the option") from None
