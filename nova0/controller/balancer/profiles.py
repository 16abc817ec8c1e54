"""Flavors and availability zones. Each points to a profile, which holds its options as JSON text."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from nova0.controller.balancer.kinds import Kind
from nova0.controller.balancer.settings import Attributes, Provider, Values, parse
from nova0.controller.balancer.tables import BalancerProfileRow, BalancerRow
from nova0.controller.caller import Caller, transactional
from nova0.controller.db.base_table import new_id
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.objects.fields import Name, Short, Uuid
from nova0.objects.network.balancers import MaxConnections, Threads

JsonText = Annotated[str, Meta(max_length=4096)]
CAPABILITIES = {
    "loadbalancer_topology": "SINGLE, or ACTIVE_STANDBY to keep the networks ready on a second host.",
    "threads": "The number of threads of HAProxy.",
    "max_connections": "The maximum number of concurrent connections of all listeners together.",
    "compute_zone": "The compute availability zone.",
}


class FlavorData(Attributes):
    loadbalancer_topology: Literal["SINGLE", "ACTIVE_STANDBY"] = "SINGLE"
    threads: Threads = 1
    max_connections: MaxConnections = 10_000


class ZoneData(Attributes):
    compute_zone: Name = ""


class FlavorProfile(Attributes):
    name: Name
    provider_name: Provider
    flavor_data: JsonText


class ZoneProfile(Attributes):
    name: Name
    provider_name: Provider
    availability_zone_data: JsonText


class Flavor(Attributes):
    name: Name
    flavor_profile_id: Uuid
    description: Short = ""
    enabled: bool = True


class Zone(Attributes):
    name: Annotated[str, Meta(pattern=r"\A[^\x00-\x1f/]+\Z", max_length=255)]
    availability_zone_profile_id: Uuid
    description: Short = ""
    enabled: bool = True


@dataclass(frozen=True)
class Choice:
    """Something that a load balancer selects in `attribute`."""

    kind: Kind
    profile: Kind
    data: type[Attributes]
    attribute: str

    @property
    def profile_key(self) -> str:
        return f"{self.kind.name}_profile_id"

    @property
    def data_key(self) -> str:
        return f"{self.kind.name}_data"


FLAVOR = Choice(
    Kind("flavor", "flavor", "/lbaas/flavors", Flavor, ("flavor_profile_id",)),
    Kind("flavorprofile", "flavor profile", "/lbaas/flavorprofiles", FlavorProfile),
    FlavorData,
    "flavor_id",
)
ZONE = Choice(
    Kind(
        "availability_zone",
        "availability zone",
        "/lbaas/availabilityzones",
        Zone,
        ("name", "availability_zone_profile_id"),
    ),
    Kind("availability_zone_profile", "availability zone profile", "/lbaas/availabilityzoneprofiles", ZoneProfile),
    ZoneData,
    "availability_zone",
)
CHOICES = {kind: one for one in (FLAVOR, ZONE) for kind in (one.kind, one.profile)}


def reading_role(kind: Kind) -> str:
    return "admin" if kind is CHOICES[kind].profile else "reader"


def visible(caller: Caller, kind: Kind) -> list[BalancerProfileRow]:
    return kind.authorize(caller, "GET", needs=reading_role(kind)).store.read(lambda: _all(kind))


def get(caller: Caller, kind: Kind, id: str) -> BalancerProfileRow:
    return kind.authorize(caller, "GET", "/<id>", reading_role(kind)).store.read(lambda: _find(kind, id))


@transactional
def create(caller: Caller, kind: Kind, values: Values) -> BalancerProfileRow:
    kind.authorize(caller, "POST", needs="admin")
    settings = kind.parse(values)
    _check(kind, settings, "")
    return BalancerProfileRow.create(
        kind=kind.name, id=settings["name"] if kind is ZONE.kind else new_id(), settings=settings
    )


@transactional
def update(caller: Caller, kind: Kind, id: str, changes: Values) -> BalancerProfileRow:
    kind.authorize(caller, "PUT", "/<id>", "admin")
    row, key = _find(kind, id), CHOICES[kind].data_key
    settings = kind.merge(row.settings, changes)
    _check(kind, settings, id)
    if settings.get(key) != row.settings.get(key):
        _check_unused(kind, id)
    row.settings = settings
    row.save()
    return row


@transactional
def delete(caller: Caller, kind: Kind, id: str) -> None:
    kind.authorize(caller, "DELETE", "/<id>", "admin")
    _check_unused(kind, id)
    _find(kind, id).delete_instance()


def check_selected(settings: Values) -> None:
    """Raise BadRequest unless the flavor and the zone of a new load balancer are enabled."""
    for choice in (FLAVOR, ZONE):
        id = settings[choice.attribute]
        if id and not any(one.id == id and one.settings["enabled"] for one in _all(choice.kind)):
            raise BadRequest(f"{choice.attribute}: the {choice.kind.title} {id} does not exist or is disabled.")


def data(choice: Choice, row: BalancerRow) -> Values:
    """Return the options of a load balancer's flavor or zone, with their defaults. Call this in a transaction."""
    if not (id := row.settings[choice.attribute]):
        return _decode(choice, "{}")
    profile = _find(choice.profile, _find(choice.kind, id).settings[choice.profile_key])
    return _decode(choice, profile.settings[choice.data_key])


def _decode(choice: Choice, text: str) -> Values:
    try:
        return parse(choice.data, choice.data_key, msgspec.json.decode(text, type=dict[str, str | int]))
    except msgspec.DecodeError as error:
        raise BadRequest(f"{choice.data_key} must be a JSON object of texts and numbers: {error}.") from None


def _all(kind: Kind) -> list[BalancerProfileRow]:
    return BalancerProfileRow.where("kind = ? ORDER BY id", kind.name)


def _find(kind: Kind, id: str) -> BalancerProfileRow:
    for row in BalancerProfileRow.where("kind = ? AND id = ?", kind.name, id):
        return row
    raise NotFound(f"The {kind.title} {id:.255} could not be found.")


def _check(kind: Kind, settings: Values, id: str) -> None:
    choice = CHOICES[kind]
    if kind is choice.profile:
        _decode(choice, settings[choice.data_key])
        return
    _find(choice.profile, settings[choice.profile_key])
    if any(one.id != id and one.settings["name"] == settings["name"] for one in _all(kind)):
        raise Conflict(f"The {kind.title} {settings['name']} already exists.")


def _check_unused(kind: Kind, id: str) -> None:
    choice = CHOICES[kind]
    if kind is choice.profile:
        users = [f"{choice.kind.title} {one.id}" for one in _all(choice.kind) if one.settings[choice.profile_key] == id]
    else:
        users = [f"load balancer {one.id}" for one in BalancerRow.where("TRUE") if one.settings[choice.attribute] == id]
    if users:
        raise Conflict(f"The {kind.title} {id} is in use by {users[0]}.")
