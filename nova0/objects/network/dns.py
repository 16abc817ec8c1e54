"""The messages with which hosts fetch DNS zones and report that they serve them."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from nova0.objects.fields import Base64, DnsAddress, Generation, Instant, PathPart, Uuid

MAX_ZONES, MAX_KEYS, MAX_FORWARDERS, MAX_ERROR_LENGTH = 10_000, 1000, 3, 200  # With these, a plan fits in one message.
Domain = Annotated[str, Meta(pattern=r"\A(?:[a-z0-9_/-]+\.)+\Z", max_length=255)]


class ZoneReport(Struct, frozen=True, array_like=True):
    """The serial with which a host answers, or which it has failed to load."""

    serial: Generation = 0
    error: Annotated[str, Meta(pattern=r"\A[ -~]*\Z", max_length=MAX_ERROR_LENGTH)] = ""
    is_ahead: bool = False  # The serial is from a later state of the store, so the zone needs a higher one.


class ZoneVersion(Struct, frozen=True, array_like=True):
    serial: Generation
    changed_at: Instant  # A restored store can use a serial again for other records.


class Zone(Struct, frozen=True, array_like=True):
    id: Uuid
    name: Domain
    project_id: PathPart
    version: ZoneVersion
    report: ZoneReport = ZoneReport()  # The controller has recorded this report of the calling host.


class ZoneFile(Struct, frozen=True):
    version: ZoneVersion
    compressed: Annotated[bytes, Meta(max_length=8 << 20)]  # This is text in the syntax of RFC 3597, after zlib.


class TsigKey(Struct, frozen=True):
    name: Domain
    algorithm: Annotated[str, Meta(pattern=r"\Ahmac-(?:md5|sha(?:1|224|256|384|512))\Z")]
    secret: Base64
    zone_id: Uuid | None  # None permits transfers of all zones.

    def __repr__(self) -> str:
        return f"TsigKey({self.name})"


class DnsPlan(Struct, frozen=True):
    """All zones of the cloud. Only a host that serves them receives the keys."""

    zones: Annotated[tuple[Zone, ...], Meta(max_length=MAX_ZONES)] = ()
    forwarders: Annotated[tuple[DnsAddress, ...], Meta(max_length=MAX_FORWARDERS)] = ()  # Guests' queries go there.
    is_server: bool = False
    keys: Annotated[tuple[TsigKey, ...], Meta(max_length=MAX_KEYS)] = ()
    ns_name: Domain | None = None  # The NS records have this name, which the name servers resolve to `ns_addresses`.
    ns_addresses: Annotated[tuple[DnsAddress, ...], Meta(max_length=MAX_FORWARDERS)] = ()
