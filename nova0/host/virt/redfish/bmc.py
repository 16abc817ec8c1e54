"""Controls a machine through its Redfish BMC, using the sushy library."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any
from urllib.parse import urlsplit

import msgspec

from nova0.host.virt.baremetal.machine import Facts, Machine, MachineError, PowerAction, TemporaryError, retry

CONNECT_TIMEOUT_S = 5
READ_TIMEOUT_S = 60
RETRIES = 2
_RESET_TYPES = {"on": "On", "off": "ForceOff", "shutdown": "GracefulShutdown"}


class Bmc(Machine):
    """The part of a Machine that needs no ramdisk."""

    def identify(self, *, is_new: bool) -> Facts:
        self._refuse_unsupported()
        with self._talking():
            system = self._system
            self._drives()
            nics = system.ethernet_interfaces.get_members() if "EthernetInterfaces" in system.json else ()
            reported = {
                "id": system.uuid or system.serial_number,
                "macs": sorted({nic.mac_address.lower().replace("-", ":") for nic in nics if nic.mac_address}),
                "cpus": system.json.get("ProcessorSummary", {}).get("Count") or 0,
                "memory_mb": int((system.json.get("MemorySummary", {}).get("TotalSystemMemoryGiB") or 0) * 1024.0),
            }
            return msgspec.convert(reported, Facts)

    def is_on(self) -> bool:
        with self._talking():
            if "_system" in vars(self):  # It was read earlier.
                self._system.refresh()
            state = self._system.json.get("PowerState")
            if state not in ("On", "Off", "PoweringOn", "PoweringOff", "Paused"):
                raise MachineError("the BMC reports no valid power state")
            return bool(state != "Off")

    def request_power(self, action: PowerAction) -> None:
        import sushy

        with self._talking():
            try:
                self._system.reset_system(sushy.ResetType(_RESET_TYPES[action]))
            except sushy.exceptions.BadRequestError as error:  # Some BMCs answer so if the state has just been reached.
                raise self.error(f"the BMC refused the power change: {error.detail}", TemporaryError) from None

    def insert(self, url: str) -> None:
        """Insert an ISO image into a virtual CD drive, and boot from it once."""
        retry(self._refuse_unsupported)
        self.eject()
        retry(lambda: self._insert(url))
        retry(lambda: self._boot_from("Cd", "Once"))

    def _insert(self, url: str) -> None:
        """Try every drive, because some accept media only from the BMC's own console."""
        errors = []
        with self._talking():
            drives = self._drives()
        for drive in drives:
            try:
                with self._talking():
                    if not (drive.inserted and drive.image == url):  # The answer to an earlier attempt may be lost.
                        drive.insert_media(url)
                return
            except MachineError as error:
                errors.append(error)
        raise next((error for error in errors if isinstance(error, TemporaryError)), errors[-1])

    def eject(self) -> None:
        retry(self._eject)

    def _eject(self) -> None:
        import sushy

        with self._talking():
            for drive in self._drives():
                if drive.inserted:
                    with suppress(sushy.exceptions.MissingActionError):  # Only the BMC's console can use this drive.
                        drive.eject_media()

    def boot_from_disk(self) -> None:
        """Select the disk permanently if the BMC allows that, and otherwise for the next start."""
        retry(lambda: self._boot_from("Hdd", "Continuous", "Once"))

    def _boot_from(self, target: str, *durations: str) -> None:
        """Try the forms of the request that vendors need, until the BMC shows the result."""
        import sushy

        with self._talking():
            self._system.refresh()
            if self._boots_from(target, durations[0]):
                return
        errors = []
        for duration in durations:
            enabled, uefi = sushy.BootSourceOverrideEnabled(duration), sushy.BootSourceOverrideMode.UEFI
            # AMI and Supermicro need the mode in each request. Others refuse a duration that does not change.
            for arguments in ({"enabled": enabled}, {"enabled": enabled, "mode": uefi}, {}):
                try:
                    with self._talking():
                        self._system.refresh()  # The request needs the current ETag.
                        self._system.set_system_boot_options(sushy.BootSource(target), **arguments)
                        self._system.refresh()
                        # A BMC with a settings resource shows a change only after the next start.
                        if "@Redfish.Settings" in self._system.json:
                            if "mode" in arguments or (arguments and not self._is_legacy()):
                                return
                        elif self._boots_from(target, duration):
                            return
                except MachineError as error:
                    errors.append(error)
        if self._is_legacy() and not any(isinstance(error, TemporaryError) for error in errors):
            raise MachineError("the BMC keeps booting in legacy BIOS mode: switch the machine to UEFI")
        fallback = errors[0] if errors else TemporaryError("the BMC accepted the boot device, but shows another one")
        raise next((error for error in errors if isinstance(error, TemporaryError)), fallback)

    def _is_legacy(self) -> bool:
        return bool(self._system.json["Boot"].get("BootSourceOverrideMode") == "Legacy")

    def _boots_from(self, target: str, duration: str) -> bool:
        boot = self._system.json["Boot"]
        # On Supermicro's machines, sushy selects UsbCd instead of Cd.
        is_target = boot.get("BootSourceOverrideTarget") in (target, f"Usb{target}")
        return is_target and boot.get("BootSourceOverrideEnabled") in (duration, "Continuous") and not self._is_legacy()

    def count_disks(self) -> int:
        """Return how many local disks the BMC lists, or 0 if it lists no storage. A RAID volume is one disk."""
        import sushy

        with self._talking():
            self._system.refresh()
            count, seen = 0, set[str]()
            with suppress(sushy.exceptions.MissingAttributeError, sushy.exceptions.ResourceNotFoundError):
                for storage in self._system.storage.get_members():
                    drives = {drive.path: drive.json for drive in storage.drives if drive.path not in seen}
                    seen.update(drives)
                    volumes = storage.volumes.get_members() if "Volumes" in storage.json else ()
                    count += _disks_of(drives, [volume.json for volume in volumes])
            return count

    def _refuse_unsupported(self) -> None:
        """Refuse an iDRAC that accepts the standard request for the virtual CD, and then boots the disk instead."""
        with self._talking():
            if "Dell" not in (self._system.manufacturer or "").split():
                return
            versions = [one.firmware_version or "" for one in self._system.managers if one.json["ManagerType"] == "BMC"]
        if not any(version.startswith(("6.", "7.")) for version in versions):
            raise self.error(
                f"this iDRAC (firmware {', '.join(versions) or 'unknown'}) cannot boot from virtual media through "
                "standard Redfish: update an iDRAC9 to firmware 6 or 7, or use the ironic driver"
            )

    @cached_property
    def _root(self) -> Any:
        """Return the service root. The object must stay referenced, because sushy logs out when it is collected."""
        import sushy

        given, url = self.enrolment, urlsplit(self.enrolment.url)
        return sushy.Sushy(
            f"{url.scheme}://{url.netloc}",
            auth=sushy.auth.BasicAuth(given.username, given.password),
            verify=given.verify,
            server_side_retries=RETRIES,
            server_side_retries_delay=1,
            connect_timeout=CONNECT_TIMEOUT_S,
            read_timeout=READ_TIMEOUT_S,
        )

    @cached_property
    def _system(self) -> Any:
        return self._root.get_system(urlsplit(self.enrolment.url).path.rstrip("/") or None)

    def _drives(self) -> list[Any]:
        """Return the virtual CD drives. They belong to the system, or in older BMCs to a manager."""
        import sushy

        system, drives = self._system, []
        system.refresh()
        for owner in [system] if "VirtualMedia" in system.json else system.managers:
            with suppress(sushy.exceptions.MissingAttributeError):
                for drive in owner.virtual_media.get_members():
                    if {sushy.VirtualMediaType.CD, sushy.VirtualMediaType.DVD} & set(drive.media_types or ()):
                        drives.append(drive)
        if not drives:
            raise MachineError("the BMC has no virtual CD drive: enable or license virtual media")
        return drives

    @contextmanager
    def _talking(self) -> Iterator[None]:
        """Translate errors into messages that do not contain the BMC's address or credentials."""
        from sushy import exceptions

        try:
            yield
        except exceptions.AccessError:
            raise MachineError("the BMC rejected the user name or password") from None
        except exceptions.ConnectionError as error:
            if "CERTIFICATE_VERIFY_FAILED" in str(error):
                raise MachineError("the BMC's TLS certificate is not trusted: enrol it with --ca-file") from None
            raise TemporaryError("the BMC is unreachable") from None
        except exceptions.UnknownDefaultError:
            raise MachineError("the BMC does not have exactly one system: give the URL of a system") from None
        except exceptions.HTTPError as error:
            kind = TemporaryError if error.status_code in (409, 412, 429, 500, 502, 503, 504) else MachineError
            raise self.error(f"the BMC answered with status {error.status_code}: {error.detail}", kind) from None
        except (exceptions.SushyError, OSError, ValueError, TypeError, LookupError, AttributeError) as error:
            # sushy does not validate the documents that it parses.
            raise self.error(f"the BMC's answer is not usable: {error}") from None


def _disks_of(drives: dict[str, Any], volumes: list[Any]) -> int:
    """Count the disks that an operating system should see behind one storage controller."""
    local = {
        path
        for path, drive in drives.items()
        if drive.get("CapacityBytes")
        and (drive.get("Status") or {}).get("State") != "Absent"
        and drive.get("Protocol") not in ("USB", "FC", "FCP", "FCoE", "iSCSI")
    }
    members = [{link["@odata.id"] for link in (volume.get("Links") or {}).get("Drives") or ()} for volume in volumes]
    if not all(members):  # The BMC does not say which drives belong to a volume.
        return len(volumes) if local else 0
    return sum(bool(one & local) for one in members) + len(local.difference(*members))
