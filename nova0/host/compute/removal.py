"""Take this cluster's guests, networks and own daemons off the machine, with no agent running.

What `nova0 leave` and `nova0 destroy` do to a host. Only what carries the cluster's id is touched; each thing removed
is told. Guests go first: what they stand on stays while one of them could not be removed.
"""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from oslo_config import cfg

from nova0.config import CONF
from nova0.host.disk.shared_storage import ID_FILE, SharedStorage
from nova0.host.features import specs
from nova0.host.guests import lease
from nova0.host.virt.clones import templates_directory
from nova0.host.virt.driver import Driver
from nova0.host.virt.driver_loader import find, load_driver
from nova0.objects.errors import DriverError, NetworkError


@dataclass(frozen=True, kw_only=True)
class Removal:
    """With the options that guests and networks were made with."""

    host: str
    cluster_id: str
    state_dir: Path
    compute_driver: str
    network_driver: str = "none"
    guest_options: dict[str, Any] = field(default_factory=dict)  # as the driver of that name lists them
    image_cache_dir: str = ""
    shared_storage_path: str = ""

    def guests(self) -> list[str]:
        """uuids. Raises DriverError."""
        driver = self._driver()
        try:
            return [found.uuid for found in driver.found()]
        finally:
            driver.close()

    def remove(self) -> list[str]:
        """A line for each thing removed. Raises DriverError, NetworkError; can be repeated."""
        removed = self._driver().sweep()
        (self.state_dir / "instances-records" / lease.FILE).unlink(missing_ok=True)  # which ends its watchdog
        shutil.rmtree(self.state_dir / "images" / "_transfers", ignore_errors=True)  # copies of their disks
        if (templates := templates_directory(self.state_dir)).exists():
            shutil.rmtree(templates, ignore_errors=True)
            removed.append("the templates of instant servers")
        if self.network_driver == "linux" and os.geteuid() != 0:
            raise NetworkError(
                f"{self.host}: removing network devices, firewall rules and DHCP servers requires root: use sudo"
            )
        removed += specs.remove_all(self.state_dir)
        if self.network_driver == "linux":
            from nova0.host.network.linux import LinuxNetworkDriver

            network_driver = LinuxNetworkDriver(self.host, self.cluster_id, self.state_dir)
            removed += network_driver.sweep()
        return removed + self._shared_disks() + self._cached_images()

    def _driver(self) -> Driver:
        find(self.compute_driver, self.host)  # which declares them
        for name, value in self.guest_options.items():
            group, _, option = name.rpartition(".")
            with suppress(cfg.NoSuchOptError, cfg.NoSuchGroupError):  # of a driver's earlier version
                CONF.set_override(option, value, group=group)
        driver, _ = load_driver(self.compute_driver, self.host, self.cluster_id, self.state_dir)
        return driver

    def _shared_disks(self) -> list[str]:
        """This host's names for them: a disk that another host has taken over stays."""
        records = self.state_dir / "instances-records"
        shared = SharedStorage(self.host, self.shared_storage_path, records)
        if not (records / ID_FILE).exists():
            return []
        try:
            shared.open()
            ours = [uuid for uuid in shared.servers() if any(records.glob(f"{uuid}.*"))]
            for uuid in ours:
                shared.remove(uuid)
        except (OSError, DriverError) as error:
            return [f"none of the disks in {self.shared_storage_path}/{self.host}, which is unreachable ({error})"]
        return [f"{len(ours)} servers' disks in {self.shared_storage_path}"] if ours else []

    def _cached_images(self) -> list[str]:
        """A cache below the state goes with it; of one elsewhere only images go, by the shape of their names."""
        from nova0.host.image.cache import sweep

        folder = Path(self.image_cache_dir) if self.image_cache_dir else None
        if folder is None or folder.is_relative_to(self.state_dir) or not folder.is_dir():
            return []
        return sweep(folder)
