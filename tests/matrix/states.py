"""The states in which an operation can meet a server."""

import re

from tests.matrix import operations
from tests.waiting import wait_until


class State:
    """The server runs. The subclasses are the other states."""

    named = ""  # A refusal or a health issue that gives this state as its cause matches this pattern.
    is_status = False  # The state is a status of the server, so the next change of the status ends it.
    is_fault = False  # A health issue and an alert must report the state.
    may_be_reported = False  # They may report it, although it is no fault of the cloud.
    may_delay = False  # An operation may wait for the end of the state instead of being refused.
    is_host_down = False  # An operation that waits for the end of the state must leave the guest running meanwhile.
    needs_running_guest = False  # The state can begin only while the guest runs.
    needs_equipment = False

    def __init__(self, cloud):
        self.cloud = cloud

    def is_named_in(self, text):
        return bool(self.named and re.search(self.named, text, re.IGNORECASE))

    def begin(self):
        """Put the server `web` into the state."""

    def end(self):
        """Remove the cause. `Cloud.revive` follows, which changes the status of a server until it runs."""


class Stopped(State):
    named, is_status = r"stopped|SHUTOFF|not running", True

    def begin(self):
        self.cloud.must("stop", "web")


class Paused(State):
    named, is_status = "paused", True

    def begin(self):
        self.cloud.act("pause")


class Crashing(State):
    """The program of an OCI container exits at each start. Another kind of guest is killed once, and stays off."""

    named = r"crash|exited with status|killed|stopped|SHUTOFF|not running|between two starts"
    is_status = is_fault = True

    def begin(self):
        cloud = self.cloud
        if cloud.kind.is_application:
            cloud.must("set", "web", "--env", "CRASH=1")
            cloud.wait_for_crash_loop()
        else:
            cloud.kill_guest()
            cloud.wait_for_status("SHUTOFF")


class Locked(State):
    named = "is locked"

    def begin(self):
        self.cloud.act("lock")

    def end(self):
        if self.cloud.server():
            self.cloud.act("unlock")


class FullGuest(State):
    named, may_be_reported = "no space left|file system .* is nearly full", True
    needs_running_guest = True

    def begin(self):
        self.cloud.fill_guest()

    def end(self):
        if (server := self.cloud.server()) and server["status"] == "ACTIVE":
            self.cloud.read(server["id"], ())


class FullHost(State):
    """The file system of the host's state directory is full, and the guest tries to write."""

    named, is_fault, may_delay = r"no space|enough space|free (some )?space|is (nearly )?full|disk error", True, True

    def begin(self):
        self.cloud.fill_host()

    def end(self):
        def has_capacity():
            pools = cloud.get("/volume/v3/scheduler-stats/get_pools?detail=true")
            return all(one["capabilities"]["free_capacity_gb"] for one in pools)

        cloud = self.cloud
        cloud.free_host()
        wait_until(lambda: not cloud.is_paused_for_disk(), "the guest resumes by itself", cloud.timeout_s, 1)
        wait_until(has_capacity, "each pool has capacity again", cloud.timeout_s, 0.5)


class VolumeHostDown(State):
    named = r"(lab3|host|pool)\b.{0,60}\b(down|unreachable|not (respond|answer|up|reachable))"
    is_fault = may_delay = is_host_down = needs_equipment = True

    def begin(self):
        self.cloud.cut_off("lab3")

    def end(self):
        self.cloud.reconnect("lab3")


class Resizing(State):
    """A resize waits for its confirmation, so the server has two disks and two claims."""

    named, is_status = r"resized|VERIFY_RESIZE|confirm", True

    def begin(self):
        cloud = self.cloud
        [service] = cloud.get("/v2.1/os-services?host=lab1&binary=nova-compute")
        cloud.call("PUT", path := f"/v2.1/os-services/{service['id']}", {"status": "disabled"})
        cloud.must(*cloud.filled(operations.RESIZE.words))  # An evacuation could not cut off the controller's machine.
        cloud.call("PUT", path, {"status": "enabled"})


class BackingUp(State):
    """`nova0 backup --all` is reading the server's disk. The backup must end well too."""

    named, is_status = "backup", True

    def begin(self):
        self.backup = self.cloud.start_backup(f"{self.cloud.scratch}/nightly")

    def end(self):
        text = "".join(self.backup.communicate(timeout=300))
        assert not self.backup.returncode, f"the backup that was running has failed: {text}"


STATES = {
    "running": State,
    "stopped": Stopped,
    "paused": Paused,
    "crashing": Crashing,
    "locked": Locked,
    "full-guest": FullGuest,
    "full-host": FullHost,
    "volume-host-down": VolumeHostDown,
    "resizing": Resizing,
    "backing-up": BackingUp,
}
