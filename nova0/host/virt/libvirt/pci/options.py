"""Parses `[pci] device_spec` and `[pci] alias`, which have Nova's syntax."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.compute.resources import custom_resources
from nova0.host.virt.libvirt.pci.sysfs import Function
from nova0.objects.errors import DriverError
from nova0.objects.pci import RESOURCE_PREFIX

declare(
    [
        cfg.MultiStrOpt(
            "device_spec",
            default=[],
            deprecated_name="passthrough_whitelist",
            help="PCI devices of this host that servers may use, as a JSON object or a list of objects with the keys "
            "vendor_id, product_id and address. The option can be repeated.",
        ),
        cfg.MultiStrOpt(
            "alias",
            default=[],
            help="Name by which a flavor's pci_passthrough:alias requests devices of this host, as a JSON object with "
            "the keys name, vendor_id, product_id and device_type. The option can be repeated.",
        ),
    ],
    group="pci",
)

_ADDRESS_FIELDS = {"domain": 0xFFFFFFFF, "bus": 0xFF, "slot": 0x1F, "function": 0x7}  # Each has its largest value.
_DEVICE_TYPES = ("type-PCI", "type-PF", "type-VF")
_ANY = re.compile(".*")


@dataclass(frozen=True, kw_only=True)
class Match:
    """One entry of either option. An empty ID matches every device."""

    vendor_id: str
    product_id: str
    address: tuple[re.Pattern[str], ...] = (_ANY,) * 4
    device_types: tuple[str, ...] = _DEVICE_TYPES
    name: str = ""

    def matches(self, function: Function) -> bool:
        return (
            self.vendor_id in ("", function.vendor_id)
            and self.product_id in ("", function.product_id)
            and function.device_type in self.device_types
            and all(map(re.Pattern.fullmatch, self.address, re.split("[:.]", function.address)))
        )


@dataclass(frozen=True)
class Options:
    specs: tuple[Match, ...]
    aliases: tuple[Match, ...]
    counted_only: frozenset[str]  # The aliases of the option custom_resources, for which no device is attached.


def load() -> Options:
    """Return the configured options. Raise DriverError that names the invalid entry."""
    specs, aliases = _entries("device_spec", _spec), _entries("alias", _alias)
    try:
        counted = [name for name in custom_resources() if name.startswith(RESOURCE_PREFIX)]
    except ValueError as error:
        raise DriverError(f"{error}: correct that option") from error
    for alias in aliases:
        if (name := RESOURCE_PREFIX + alias.name.upper()) in counted:
            raise DriverError(f"[pci] alias {alias.name} is also counted by hand: remove {name} from custom_resources")
    return Options(specs, aliases, frozenset(name.removeprefix(RESOURCE_PREFIX) for name in counted))


def _entries(option: str, parse: Callable[[Any], Match]) -> tuple[Match, ...]:
    found: list[Match] = []
    for text in filter(None, CONF.pci[option]):
        try:
            value = json.loads(text)
            found += map(parse, value if isinstance(value, list) else [value])
        except (ValueError, re.error) as error:
            entry = " ".join(text.split())
            raise DriverError(f"[pci] {option} {entry:.200} is not valid ({error}): correct that option") from error
    return tuple(found)


def _spec(entry: Any) -> Match:
    _check_keys(entry, ("vendor_id", "product_id", "address"))
    address = _address(entry.get("address", "*"))
    return Match(vendor_id=_id(entry, "vendor_id"), product_id=_id(entry, "product_id"), address=address)


def _alias(entry: Any) -> Match:
    _check_keys(entry, ("name", "vendor_id", "product_id", "device_type"))
    name = entry.get("name")
    if not isinstance(name, str) or not re.fullmatch("[A-Za-z0-9_-]{1,200}", name):
        raise ValueError("name must consist of letters, digits, underscores and hyphens")
    # As in Nova, only an alias that asks for a physical function of an SR-IOV device gets one.
    types = (entry["device_type"],) if "device_type" in entry else ("type-PCI", "type-VF")
    if types[0] not in _DEVICE_TYPES:
        raise ValueError(f"device_type must be one of {', '.join(_DEVICE_TYPES)}")
    return Match(vendor_id=_id(entry, "vendor_id"), product_id=_id(entry, "product_id"), device_types=types, name=name)


def _check_keys(entry: Any, known: tuple[str, ...]) -> None:
    if not isinstance(entry, dict):
        raise ValueError("expected a JSON object")
    if unknown := [key for key in entry if key not in known]:
        raise ValueError(f"nova0 does not support the key {unknown[0]!r}, only {', '.join(known)}")


def _id(entry: dict[str, Any], key: str) -> str:
    number = _number(entry.get(key, "*"), key, 0xFFFF)
    return "" if number is None else f"{number:04x}"


def _number(text: Any, name: str, largest: int) -> int | None:
    """Return the value of a hexadecimal string, or None for the wildcard."""
    if text == "*":
        return None
    if not isinstance(text, str) or not re.fullmatch("(?i)(0x)?[0-9a-f]+", text) or int(text, 16) > largest:
        raise ValueError(f"{name} must be a string with a hexadecimal number up to {largest:x}")
    return int(text, 16)


def _address(value: Any) -> tuple[re.Pattern[str], ...]:
    """Return a pattern for each field, from [[[domain]:]bus:][slot][.function] or an object of regular expressions."""
    if isinstance(value, dict):
        _check_keys(value, tuple(_ADDRESS_FIELDS))
        if not all(isinstance(one, str) for one in value.values()):
            raise ValueError("the fields of address must be strings")
        return tuple(re.compile(value.get(name, ".*"), re.IGNORECASE) for name in _ADDRESS_FIELDS)
    if not isinstance(value, str) or value.count(":") > 2:
        raise ValueError("address must have the form domain:bus:slot.function")
    device, _, function = value.partition(".")
    fields = zip(["", "", *device.split(":"), function][-4:], _ADDRESS_FIELDS.items(), strict=True)
    numbers = [_number(text.strip() or "*", f"the {name} of address", largest) for text, (name, largest) in fields]
    return tuple(_ANY if number is None else re.compile(f"0*{number:x}") for number in numbers)
