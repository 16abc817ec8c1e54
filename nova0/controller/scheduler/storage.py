"""A volume host as the scheduler sees it."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(kw_only=True)
class Drives:
    """A pool of a host, whose name is its type of drives. `free_gb`: what may still be promised."""

    free_gb: int


@dataclass(kw_only=True)
class StorageView:
    """`volumes_gb`: promised to volumes; `drives`: its pools that can take the volume; `networks`: how many
    networks it serves, where it is a network host."""

    host: str
    alive: bool = True
    zone: str = "nova"
    volumes_gb: int = 0
    drives: dict[str, Drives] = field(default_factory=dict)
    networks: int = 0


@dataclass(frozen=True, kw_only=True)
class VolumeRequest:
    """A volume of `size_gb`; of `drive_type` where it belongs to a virtual storage array."""

    size_gb: int
    zone: str | None = None
    forced_host: str | None = None
    drive_type: str = ""


@dataclass(frozen=True, kw_only=True)
class NetworkRequest:
    network_id: str
