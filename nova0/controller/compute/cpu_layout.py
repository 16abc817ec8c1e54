"""Chooses the topology and the address width of a server's CPUs from its flavor and its image, by Nova's rules."""

from __future__ import annotations

import re
from typing import Literal

from nova0.controller.errors import BadRequest
from nova0.objects import numa
from nova0.objects.flavor import Flavor
from nova0.objects.instance import CpuLayout

_LEVELS = ("sockets", "cores", "threads")
_MIN_ADDRESS_BITS, _MAX_ADDRESS_BITS = 32, 52  # QEMU accepts these on x86.


def requested(flavor: Flavor, properties: dict[str, str]) -> CpuLayout | None:
    """Return the layout of a new, rebuilt or resized server, or None for the default. Raise BadRequest."""
    sockets, cores, threads = _topology(flavor, properties)
    mode, bits = _address_width(flavor, properties)
    if sockets == flavor.vcpus and not mode:
        return None
    return CpuLayout(sockets=sockets, cores=cores, threads=threads, address_mode=mode, address_bits=bits)


def _topology(flavor: Flavor, properties: dict[str, str]) -> tuple[int, int, int]:
    """Return the topology within the limits that has the most preferred values, and then the most sockets and cores."""
    vcpus = flavor.vcpus
    limits = [min(filter(None, (*_numbers(f"cpu_max_{level}", flavor, properties), vcpus))) for level in _LEVELS]
    preferred = [next(filter(None, _numbers(f"cpu_{level}", flavor, properties)), 0) for level in _LEVELS]
    divisors = [number for number in range(1, vcpus + 1) if vcpus % number == 0]
    every = [(s, c, vcpus // (s * c)) for s in divisors for c in divisors if vcpus % (s * c) == 0]
    possible = [one for one in every if all(count <= limit for count, limit in zip(one, limits, strict=True))]
    if not possible:
        raise BadRequest(
            f"hw:cpu_max_sockets: {vcpus} vCPUs do not fit into {limits[0]} sockets of {limits[1]} cores with "
            f"{limits[2]} threads. Raise a limit in flavor {flavor.name} or in the image."
        )
    # Desktop editions of Windows use at most two sockets.
    is_windows = properties.get("os_type", "").lower() == "windows"
    usual_sockets = max(1, numa.wanted(flavor, properties).cells) if is_windows else 0

    def rank(topology: tuple[int, int, int]) -> tuple[int, ...]:
        sockets, cores, _ = topology
        matches = sum(count == wanted for count, wanted in zip(topology, preferred, strict=True))
        return matches, sockets * cores, sockets == usual_sockets, sockets

    return max(possible, key=rank)


def _address_width(flavor: Flavor, properties: dict[str, str]) -> tuple[Literal["", "emulate", "passthrough"], int]:
    mode = flavor.extra_specs.get("hw:maxphysaddr_mode") or properties.get("hw_maxphysaddr_mode", "")
    if not mode:
        return "", 0
    if mode == "passthrough":
        return "passthrough", 0
    if mode != "emulate":
        raise BadRequest(f"hw:maxphysaddr_mode: nova0 does not support {mode!r:.80}. Use passthrough or emulate.")
    bits = next(filter(None, _numbers("maxphysaddr_bits", flavor, properties)), 0)
    if not _MIN_ADDRESS_BITS <= bits <= _MAX_ADDRESS_BITS:
        raise BadRequest(
            f"hw:maxphysaddr_bits: the mode emulate needs a value from {_MIN_ADDRESS_BITS} to {_MAX_ADDRESS_BITS}."
        )
    return "emulate", bits


def _numbers(name: str, flavor: Flavor, properties: dict[str, str]) -> list[int]:
    """Return the flavor's value and the image's value of a setting, with 0 for one that is not set."""
    values = {f"hw:{name}": flavor.extra_specs.get(f"hw:{name}"), f"hw_{name}": properties.get(f"hw_{name}")}
    for key, value in values.items():
        if value and not re.fullmatch(r"[0-9]{1,9}", value.strip()):
            raise BadRequest(f"{key}: {value!r:.80} is not a positive integer. Correct it in the flavor or the image.")
    return [int(value or 0) for value in values.values()]
