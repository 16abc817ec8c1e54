"""Crashes the controller and a host once during each kind of operation on a server, at a point that the seed draws."""

from contextlib import suppress

import gevent
from botocore.exceptions import ConnectionClosedError

from nova0.controller.conductor import kinds
from nova0.controller.ec2.kinds import VOLUME
from nova0.host.virt.fake import FAIL_KEY
from nova0.system import crashpoints
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS, ready_for
from tests.simulation.cloud import Cloud
from tests.simulation.servers import Administrator
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

FIRST_OF_KIND = {case.kind: name for name, case in reversed(CASES.items())}
MOMENTS = ("begun", "done", "committed")
HOST_POINTS = ("mesh.intent.written", "mesh.answer.before", "mesh.answer.after")


class Crashes(Administrator):
    """Servers begin on lab2. `fails` names a method at which the fake driver fails for new servers."""

    pause_s, timeout_s, fails = 0.1, 600.0, ""

    def create(self, **more):
        return super().create(host="lab2", metadata={FAIL_KEY: self.fails} if self.fails else {}, **more)

    def act(self, server, action, body=None):
        return super().act(server, action, {"host": "lab2"} if action == "unshelve" else body)

    def extend_root_disk(self, server):
        """Send the EC2 request, because the case of the crash matrix calls a service in its own process."""
        with suppress(ConnectionClosedError):  # The controller may crash before it answers.
            self.tenant.aws.ec2.modify_volume(VolumeId=VOLUME.id_of(server), Size=5)

    def crash(self, process, name, point, may_skip=False):
        """Return the operation's final state, and verify the cloud. Return None if `may_skip` allows no crash."""
        KERNEL.note(f"FAULT {process.name} will crash at {point} during {name}")
        case = CASES[name]
        server = ready_for(self, case)
        process.assign(vars(crashpoints), _at=point, _left=1)
        asking = gevent.spawn(Crashes.extend_root_disk if name == "extend-root" else case.ask, self, server)

        def is_skipped():
            return may_skip and asking.ready() and process.returncode is None and not self.cloud.operations()

        wait_until(lambda: process.returncode is not None or is_skipped(), f"a crash at {point}")
        asking.get()
        if process.returncode is None:
            process.assign(vars(crashpoints), _at="")
            self.clear()
            return None
        wait_until(self.cloud.is_connected, "all machines are connected", interval_s=0.1)
        checker.settle(self)
        query = "SELECT state, subject FROM operation WHERE kind = ? ORDER BY id DESC LIMIT 1"
        [(state, server)] = self.sql(query, case.kind)
        assert state != "done" or self.show(server)["status"] == case.ends, point
        assert not self.fails or self.show(server)["status"] == "ACTIVE", point
        self.clear()
        checker.settle(self)
        return state


def main():
    rng = KERNEL.rng
    (cloud := Cloud(**{f"NOVA0_{name.upper()}": str(value) for name, value in OPTIONS.items()})).start()
    cloud.controller.run("standby", "rm")
    client = Crashes(cloud, rng)

    def controller():
        return cloud.process(cloud.controller, "controller")

    for kind, name in FIRST_OF_KIND.items():
        steps = kinds.known()[kind].steps  # Some run only for certain servers, such as those with a root volume.
        points = (f"{kind}.{step}.{rng.choice(MOMENTS)}" for step in rng.sample(steps, len(steps)))
        states = (client.crash(controller(), name, point, may_skip=True) for point in points)
        assert next(filter(None, states), None) == "done", kind
        client.crash(cloud.process(cloud.host, "host"), name, rng.choice(HOST_POINTS))
    client.fails = "export_disk"
    for name in ("shelve", "migrate"):
        point = f"{name}.{rng.choice(('begin', 'power_off'))}.undo.{rng.choice(MOMENTS)}"
        assert client.crash(controller(), name, point) == "failed", point
