"""QoS specs: limits of a volume's disk, which the guest's QEMU keeps.

Specs may say anything while no type has them. Those of a type say only what is kept."""

from __future__ import annotations

import msgspec

from nova0.controller.errors import BadRequest
from nova0.controller.numbers import whole
from nova0.controller.volume import types
from nova0.controller.volume.type_tables import VolumeQosRow
from nova0.objects.volume import IoLimits


def limits_of(type_id: str) -> IoLimits:
    qos_id = types.of(type_id).qos_id
    return checked(VolumeQosRow.known("id", qos_id)) if qos_id else IoLimits()


def checked(row: VolumeQosRow) -> IoLimits:
    """Raises BadRequest for specs that would not be kept."""
    refused = f"Invalid qos specs: {row.name} cannot be associated with a volume type:"
    if row.specs and row.consumer == "back-end":
        raise BadRequest(f"{refused} nova0 does not support back-end limits. Set consumer=front-end.")
    if unknown := sorted(set(row.specs) - set(IoLimits.__struct_fields__)):
        raise BadRequest(
            f"{refused} nova0 does not support {', '.join(unknown)}, only {', '.join(IoLimits.__struct_fields__)}."
        )
    try:
        return msgspec.convert({key: whole(value) for key, value in row.specs.items()}, IoLimits)
    except msgspec.ValidationError as error:
        raise BadRequest(f"{refused} limits must be whole numbers, and {error}.") from None
