"""Deploys and wipes a machine by booting the ramdisk from virtual media and giving it a job."""

from __future__ import annotations

import importlib.util
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from gevent.queue import Empty

from nova0.config import CONF
from nova0.host.virt.baremetal.driver import CAPABILITIES, BareMetalDriver
from nova0.host.virt.baremetal.http_server import Share
from nova0.host.virt.baremetal.machine import Facts, MachineError, Payload, retry, step
from nova0.host.virt.baremetal.payload import sha256
from nova0.host.virt.redfish import boot_iso
from nova0.host.virt.redfish.bmc import Bmc
from nova0.objects.errors import DriverError
from nova0.system import atomic_file
from nova0.system.threads import offload

JOB_SCRIPT = Path(__file__).parent / "job.sh"
CHECK_INTERVAL_S = 1.0


class RedfishMachine(Bmc):
    def identify(self, *, is_new: bool) -> Facts:
        if not (self.directory / boot_iso.NAME).is_file():
            raise MachineError("the deploy ramdisk has not been built: run `nova0 node build`")
        return super().identify(is_new=is_new)

    def deploy(self, payload: Payload, check: Callable[[], None]) -> int:
        variables = {
            "action": "deploy",
            "min_disks": 1,
            "image_bytes": payload.image.stat().st_size,
            "image_sha256": payload.image_sha256,
            "config_sha256": sha256(payload.config_drive),
        }
        files = {"image": payload.image, "config": payload.config_drive}
        return self._run(variables, files, CONF.baremetal.deploy_timeout_s, check)

    def wipe(self, disks: int) -> None:
        ignored = " ".join(CONF.baremetal.ignored_storage_controllers)
        variables = {"action": "wipe", "min_disks": max(disks, 1), "ignored_controllers": ignored}
        self._run(variables, {}, CONF.baremetal.wipe_timeout_s, lambda: None)

    def set_power(self, *, on: bool) -> None:
        """Select the disk before each start, because some BMCs keep that choice for only one start."""
        if on:
            with step("selecting the boot disk"):
                if not retry(self.is_on):
                    self.boot_from_disk()
        super().set_power(on=on)

    def _compare_with_bmc(self, erased: int) -> None:
        """Fail if the ramdisk has missed a disk. Many BMCs list the drives only while the machine is on."""
        with step("comparing the erased disks with the BMC's list"):
            if CONF.baremetal.compare_wipe_with_bmc and (listed := retry(self.count_disks)) > erased:
                raise MachineError(
                    f"the BMC lists {listed} disks, but only {erased} were erased: make every drive visible to "
                    "Linux, for example as part of a RAID volume, or remove it"
                )

    def _run(
        self, variables: dict[str, object], files: dict[str, Path], timeout_s: float, check: Callable[[], None]
    ) -> int:
        """Run one job on the machine, and return the number of its disks. The machine is off afterwards."""
        deadline = time.monotonic() + timeout_s
        self.set_power(on=False)
        try:
            with (
                self._work_directory() as work,
                self.http.share({**files, "job": work / "job"}) as job,
                self.http.share({"boot.iso": work / "boot.iso"}) as medium,
            ):
                settings = "".join(f"{name}={shlex.quote(str(value))}\n" for name, value in variables.items())
                atomic_file.write(job.files["job"], settings + JOB_SCRIPT.read_text(), sync=False)
                options = self._kernel_options(job)
                offload(boot_iso.customize, self.directory / boot_iso.NAME, options, medium.files["boot.iso"])
                try:
                    with step("inserting the virtual CD"):
                        self.insert(f"{medium.url}/boot.iso")
                    super().set_power(on=True)
                    disks = self._wait(job, deadline, check)
                    if variables["action"] == "wipe":
                        self._compare_with_bmc(disks)
                except Exception:
                    with suppress(MachineError):  # The first error is the one to report.
                        self._finish()
                    raise
                self._finish()
                return disks
        except OSError as error:
            raise MachineError(f"serving the ramdisk on port {self.http.port}: {error}") from None

    @contextmanager
    def _work_directory(self) -> Iterator[Path]:
        """Yield the node's directory for job files. The next job reuses a directory that a crash has left."""
        work = self.directory / "jobs" / self.enrolment.name
        work.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            yield work
        finally:
            shutil.rmtree(work, ignore_errors=True)

    def _kernel_options(self, job: Share) -> str:
        """Return the job's parameters. The checksum protects the job on the network that tenants share."""
        given = self.enrolment
        values = {
            "url": job.url,
            "sha256": sha256(job.files["job"]),
            "mac": given.mac,
            "address": given.ramdisk_address,
            "gateway": given.ramdisk_gateway,
        }
        return " ".join(f"nova0_{name}={value}" for name, value in values.items() if value)

    def _wait(self, job: Share, deadline: float, check: Callable[[], None]) -> int:
        """Follow the ramdisk's messages: `step NAME`, `alive`, `failed REASON` and `done DISKS`."""
        current, heard_at = "booting the ramdisk", time.monotonic()
        while True:
            check()
            with suppress(Empty):
                kind, _, text = job.messages.get(timeout=CHECK_INTERVAL_S).partition(" ")
                heard_at = time.monotonic()
                if kind == "done" and re.fullmatch("[1-9][0-9]{0,3}", text):
                    return int(text)
                if kind == "step":
                    current = text[:80]
                elif kind != "alive":
                    raise self.error(
                        f"{current}: {text if kind == 'failed' else 'the ramdisk sent an invalid message'}"
                    )
            if time.monotonic() > deadline:
                raise MachineError(f"{current}: the job timed out")
            if time.monotonic() - heard_at > CONF.baremetal.ramdisk_timeout_s:
                raise MachineError(
                    f"{current}: no message for {CONF.baremetal.ramdisk_timeout_s} s: check the machine's console"
                )

    def _finish(self) -> None:
        self.set_power(on=False)
        with step("ejecting the virtual CD"):
            self.eject()
        with step("selecting the boot disk"):
            self.boot_from_disk()


class RedfishDriver(BareMetalDriver):
    name = "redfish"
    capabilities = CAPABILITIES
    machine_class = RedfishMachine

    def check(self) -> None:
        super().check()
        if importlib.util.find_spec("sushy") is None:
            raise DriverError(f"{self.host}: the redfish driver needs the sushy library: pip install 'nova0[redfish]'")
