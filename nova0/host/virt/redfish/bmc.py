"""Controls a machine through its Redfish BMC, using the sushy library."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any
from urllib.parse import urlsplit

import msgspec

from nova0.host.virt.baremetal.machine import Facts, Machine, MachineError, PowerAction

CONNECT_TIMEOUT_S = 5
READ_TIMEOUT_S = 60
RETRIES = 2
_RESET_TYPES = {"on": "On", "off": "ForceOff", "shutdown": "GracefulShutdown"}


class Bmc(Machine):
    """The part of a Machine that needs no ramdisk."""

    def identify(self, *, is_new: bool) -> Facts:
        import sushy

        with self._talking():
            system = self._system
            if system.boot.mode == sushy.BootSourceOverrideMode.LEGACY:
                raise MachineError("legacy BIOS boot is not supported: switch the machine to UEFI")
            self._drive()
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
            self._system.reset_system(sushy.ResetType(_RESET_TYPES[action]))

    def insert(self, url: str) -> None:
        """Insert an ISO image into the virtual CD drive, and boot from it once."""
        self.eject()
        with self._talking():
            self._drive().insert_media(url)
        self._boot_from("Cd", "Once")

    def eject(self) -> None:
        with self._talking():
            if (drive := self._drive()).inserted:
                drive.eject_media()

    def boot_from_disk(self) -> None:
        self._boot_from("Hdd", "Continuous")

    def _boot_from(self, target: str, duration: str) -> None:
        import sushy

        with self._talking():
            self._system.refresh()  # The request needs the current ETag.
            self._system.set_system_boot_options(sushy.BootSource(target), sushy.BootSourceOverrideEnabled(duration))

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

    def _drive(self) -> Any:
        """Return the virtual CD drive. It belongs to the system, or in older BMCs to a manager."""
        import sushy

        system = self._system
        system.refresh()
        for owner in [system] if "VirtualMedia" in system.json else system.managers:
            with suppress(sushy.exceptions.MissingAttributeError):
                for drive in owner.virtual_media.get_members():
                    if {sushy.VirtualMediaType.CD, sushy.VirtualMediaType.DVD} & set(drive.media_types or ()):
                        return drive
        raise MachineError("the BMC has no virtual CD drive: enable or license virtual media")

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
            raise MachineError("the BMC is unreachable") from None
        except exceptions.UnknownDefaultError:
            raise MachineError("the BMC does not have exactly one system: give the URL of a system") from None
        except exceptions.HTTPError as error:
            raise self.error(f"the BMC answered with status {error.status_code}: {error.detail}") from None
        except (exceptions.SushyError, OSError, ValueError, TypeError, LookupError, AttributeError) as error:
            # sushy does not validate the documents that it parses.
            raise self.error(f"the BMC's answer is not usable: {error}") from None
