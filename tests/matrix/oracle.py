"""Runs one cell and judges it. The rules are the same for all cells, on simulated and on real drivers."""

import json
import re
import shlex
from contextlib import suppress
from dataclasses import replace

import gevent

from tests.matrix.cells import KINDS
from tests.matrix.cloud import HOME, HOST
from tests.matrix.operations import LOSE_HOST, OVERWRITE, ROOT, ROWS, SHARE, SNAPSHOT, VOLUME, WAIT, Step, run
from tests.matrix.states import STATES
from tests.waiting import wait_until

MAX_REFUSALS = 6
PATIENCE_S = 25  # After this time, the state that an operation waits for is ended.
INTERNAL = re.compile(r"Traceback|\[Errno (?!28)|\b[A-Z]\w+(Error|Exception)\b|\w\.c: ?\d*|Failed to freeze|HTTP 500")
UNSUPPORTED = re.compile(r"driver .*(does not support|cannot)|not an OCI container")
# These commands only show something, or are advised for a host that is lost for good.
NO_REMEDY = re.compile(
    r"(ps|show|log|doctor|status|hosts|agents|trace|operation|undrain|fence|evict|\S+ (list|show))\b"
    r"|(share|volume|snapshot) \S+$"  # Release 0.4.0 names some commands without their arguments.
)
ON = ("ACTIVE", "PAUSED", "RESCUE")
EITHER = ("ERROR", "VERIFY_RESIZE")


class Unsupported(Exception):
    """The kind of server lacks a feature, and the refusal has said so."""


class Fixture:
    """The server `web` and the checksums of its data. Cells use it until one of them changes its shape."""

    def __init__(self, cloud, kind, volume_host):
        self.wanted, cloud.kind_name = (kind, volume_host), kind
        cloud.delete_all_but({})
        cloud.create_server(volume_host)
        if volume_host:  # The snapshot has other data than the server, so that neither can pass for the other.
            self.in_snapshot = cloud.write(cloud.id, (ROOT, VOLUME))
            cloud.must("snapshot", "create", "web", "base", "--volumes")
        self.data = cloud.write(cloud.id, (ROOT, VOLUME, SHARE) if volume_host else (ROOT,))
        self.facts = cloud.facts()


class Trial:
    """One run of a cell. `story` tells what happened, and a violated rule raises AssertionError."""

    def __init__(self, cloud, cell, fixture):
        self.cloud, self.row, self.state = cloud, ROWS[cell.operation], STATES[cell.state](cloud)
        is_remote = self.state.needs_equipment or LOSE_HOST in self.row.steps
        wanted = cell.kind, ("lab3" if is_remote else HOME) if cell.equipment == "equipped" else None
        self.fixture = fixture if fixture and fixture.wanted == wanted else Fixture(cloud, *wanted)
        self.kind, self.story, self.outcome = KINDS[cell.kind], [], "works"
        self.data, self.earlier, self.twin = dict(self.fixture.data), {}, {}
        self.equipment = {VOLUME, SHARE, SNAPSHOT} if wanted[1] else set()
        self.is_in_state, self.lost_host = False, ""

    def run(self):
        """Return the fixture if the next cell can use it."""
        cloud, row, state, alerts = self.cloud, self.row, self.state, len(self.cloud.alerts)
        try:
            with suppress(Unsupported):
                is_early = state.is_status or state.needs_running_guest
                for step in (*row.before, *(() if is_early else row.first)):
                    self.do(step)
                self.is_in_state = True
                state.begin()
                for step in (*(row.first if is_early else ()), row.step):
                    self.do(step)
                self.end_faults()
                for step in row.after:
                    cloud.revive(cloud.id)
                    self.do(step)
        finally:
            self.end_faults()
        self.check_equipment()
        self.check_data()
        is_reusable = self.tidy()
        self.check_reports()
        if not (state.is_fault or row.first == (LOSE_HOST,)):
            assert not (sent := self.unexplained(cloud.alerts[alerts:])), f"an alert was sent without a fault: {sent}"
        return self.fixture if is_reusable else None

    # The operation

    def do(self, step):
        """Run a step, and follow the advice of each refusal until it works."""
        if special := {OVERWRITE: self.overwrite, LOSE_HOST: self.lose_host, WAIT: self.check_state_reports}.get(step):
            return special()
        refusals, attempt = [], step
        while True:
            if step.needs_boot and not (self.is_in_state and self.state.may_delay):
                self.cloud.wait_for_boot()
            before = self.patiently(self.cloud.facts)
            was_in_state = self.is_in_state
            marks = self.cloud.boot_marks() if was_in_state and self.state.is_host_down else set()
            refusal, after = self.patiently(
                lambda step=attempt: (" ".join(self.attempt(step).split()), self.cloud.facts()),
                marks=set() if attempt.stops_guest else marks,
            )
            has_waited = was_in_state and not self.is_in_state
            self.story.append(f"{attempt}: {refusal or 'done'}")
            if not refusal:
                break
            assert not INTERNAL.search(refusal), f"it has failed with an internal message: {refusal}"
            is_cut_off = self.lost_host or self.state.is_named_in("lab3 is unreachable")
            assert is_cut_off or "is unreachable" not in refusal, f"all hosts are reachable: {refusal}"
            if step.may_fail_to_start and "failed to start (retry with a hard reboot)" in refusal:
                assert self.state.is_named_in(refusal), f"the server has not started: {refusal}"
                self.end_state()
                return self.cloud.act("reboot", {"type": "HARD"})
            changed = {key: (before[key], after.get(key)) for key in before if before[key] != after.get(key)}
            changed.pop(step.may_keep, None)
            if has_waited:  # The end of the state may have changed the status.
                changed.pop("status", None)
            assert not changed, f"it was refused, but has changed {changed}: {refusal}"
            assert not self.has_ended(marks), f"it was refused, but has taken down the running guest: {refusal}"
            self.check_status()
            if (not self.kind.supports(step.needs) and UNSUPPORTED.search(refusal)) or "is simulated" in refusal:
                self.outcome = "unsupported"
                raise Unsupported
            is_repeated = refusal in refusals or len(refusals) == MAX_REFUSALS
            assert not is_repeated, f"the advice has not helped: {refusal}"
            refusals.append(refusal)
            self.outcome = "refused" if step is self.row.step else self.outcome
            if not (attempt := self.follow_advice(attempt, refusal, after, has_waited)):
                return None
        self.check_effect(step, before, after)
        return self.check_status()

    def patiently(self, function, marks=()):
        """Return the result of a function, and end the state if the function waits for that.

        The boot that `marks` identifies must not end while the function waits.
        """
        if not (self.is_in_state and self.state.may_delay):
            return function()
        running = gevent.spawn(function)
        try:
            if not gevent.wait([running], PATIENCE_S):
                self.story.append("it waits")
                self.outcome = "waits"
                is_taken_down = self.has_ended(marks)
                self.end_state()
                if is_taken_down:
                    running.join()  # The next cell needs an idle server.
                    raise AssertionError("it has taken down the running guest, and then waited for a host that is down")
            return running.get()
        finally:
            running.kill()

    def has_ended(self, marks) -> bool:
        """Return whether the boot that these marks identify has ended. The server's status would show that later."""
        return bool(marks) and marks.isdisjoint(self.cloud.boot_marks())

    def attempt(self, step):
        """Return the text of the step's refusal or failure, or an empty string if it has succeeded."""
        cloud = self.cloud
        if step.words:
            output, errors, code = cloud.command(*cloud.filled(step.words))
            cloud.wait_until_idle()
            return f"{errors} {output}".strip() or f"exit code {code}" if code else ""
        status, answer, headers = cloud.request(*cloud.filled(step.request), "admin" if step.as_admin else "demo")
        if status >= 400:
            return f"HTTP {status} {next(iter(answer.values()))['message']}"
        cloud.wait_until_idle()
        return cloud.error_of(headers, last_event=step.last_event)

    def follow_advice(self, step, refusal, facts, has_waited):
        """Run the command that a refusal advises, or end the condition that it names. Return the step to repeat.

        The result is None if the step has already been repeated.
        """
        cloud = self.cloud
        if "is on another host than the server" in refusal:  # A member is not told the name of the share's host.
            self.do(run(f"migrate web {HOME} --cold"))
            return step
        for line in re.findall(r"`nova0 ([^`]+)`", refusal):
            if not NO_REMEDY.match(line):
                self.story.append(f"advised: nova0 {line}")
                removal = re.match(r"(volume|share|snapshot) (detach|rm|delete) ", line)
                self.do(Step(words=tuple(shlex.split(line)), removes=removal[1] if removal else ""))
                return step
        if (flag := re.search(r"\b(?:[Uu]se|[Aa]dd|with) (--[a-z-]+)", refusal)) and flag[1] not in step.words:
            return replace(step, words=(*step.words, flag[1]))
        if cloud.follow_reset(refusal):
            return step
        status = facts["status"]
        is_disk_pause = self.state.may_delay and status == "PAUSED" and re.search("paused|PAUSED", refusal)
        if self.lost_host and f"{self.lost_host} is unreachable" in refusal:  # A resize cannot end without its host.
            self.restore_host()
            self.do(step)
            self.lose_host()
            return None
        if (self.is_in_state or has_waited) and (self.state.is_named_in(refusal) or is_disk_pause):
            self.end_state()
            if has_waited:  # The guest may not have resumed yet.
                self.state.end()
            elif self.state.is_status:
                self.revive_unless_first(step)
        elif status != "ACTIVE" and re.search(f"vm_state {cloud.server()['OS-EXT-STS:vm_state']}|{status}", refusal):
            cloud.revive(cloud.id)
        elif VOLUME in self.equipment and re.search(
            r"in-use|volume (must be )?detached|[Dd]etach (it|the vol)", refusal
        ):
            self.do(run("volume detach data web", removes=VOLUME))
        elif SHARE in self.equipment and re.search(r"share detach|has a share", refusal):
            self.do(run("share detach files web", removes=SHARE))
        elif SNAPSHOT in self.equipment and re.search(r"server's snapshots|has snapshots", refusal):
            self.do(run("snapshot rm web base", removes=SNAPSHOT))
        elif status != "SHUTOFF" and re.search(r"[Ss]top (it|the server|the container)\b", refusal):
            self.do(run("stop web"))
        else:
            raise AssertionError(f"the refusal names no cause that applies: {refusal}")
        return step

    def revive_unless_first(self, step):
        """Let the server run, unless the row itself has given it the status that the step needs."""
        if not (step is self.row.step and any(one.status for one in self.row.first)):
            self.cloud.revive(self.cloud.id)

    def check_effect(self, step, before, after):
        if step.status and not (self.is_in_state and self.state.is_fault and after["status"] == "PAUSED"):
            assert after["status"] == step.status, f"it has succeeded, but the server is {after['status']}"
        assert not step.changes or before[step.changes] != after[step.changes], f"the {step.changes} has not changed"
        self.equipment.discard(step.removes)
        self.data |= dict.fromkeys(step.erases) | {one: self.earlier[one] for one in step.returns if one in self.data}
        self.twin |= {one: self.data[one] for one in step.copies if one in self.data}

    def overwrite(self):
        self.check_data()
        self.earlier, self.data = self.data, self.data | self.cloud.write(self.cloud.id, self.places())

    def lose_host(self):
        self.lost_host = self.cloud.server()[HOST]
        self.cloud.cut_off(self.lost_host)
        if self.cloud.hosts_running(self.cloud.id):
            self.cloud.kill_guest()
        self.cloud.must("fence", self.lost_host)

    def end_state(self):
        if self.is_in_state:
            self.is_in_state = False
            self.story.append("the state ends")
            self.state.end()

    def restore_host(self):
        if host := self.lost_host:
            self.lost_host = ""
            self.cloud.must("fence", "--undo", host)
            self.cloud.reconnect(host)

    def end_faults(self):
        self.restore_host()
        self.end_state()

    # The cloud afterwards

    def places(self):
        return [one for one in self.data if one == ROOT or one in self.equipment]

    def check_status(self):
        """Verify that a guest runs where the server's status says so, and nowhere else."""
        cloud = self.cloud

        def difference():
            server = cloud.server() or {"status": "DELETED"}
            hosts = cloud.hosts_running(cloud.id) - {self.lost_host}
            wanted = {server[HOST]} - {self.lost_host} if server["status"] in ON + EITHER else set()
            if server["status"].endswith("DELETED") and self.is_in_state and self.state.may_delay:
                return ""  # The host stops the guest as soon as it can record that.
            if hosts != wanted and (hosts or server["status"] in ON):
                return f"the server is {server['status']} on {server.get(HOST)}, but runs on {hosts or 'no host'}"
            return ""

        wait_until(lambda: not difference(), difference, cloud.timeout_s, 0.2)

    def check_equipment(self):
        cloud = self.cloud
        if not cloud.server():  # The volume and the share must outlive their server.
            cloud.create_server(self.fixture.wanted[1])
            self.equipment.discard(SNAPSHOT)
        facts = cloud.facts()
        has = {
            VOLUME: any(status == "in-use" for status, _, _ in facts["volumes"].values()),
            SHARE: "files" in facts["shares"],
            SNAPSHOT: "base" in facts["snapshots"],
        }
        assert not (lost := [one for one in self.equipment if not has[one]]), f"the server has lost its {lost}"

    def check_data(self):
        cloud = self.cloud
        cloud.revive(cloud.id)
        if VOLUME in self.data and VOLUME not in self.equipment:
            cloud.must("volume", "attach", "data", "web", *(("--path", "/data") if self.kind.driver == "lxc" else ()))
            self.equipment.add(VOLUME)
        self.compare("web", cloud.id, {one: self.data[one] for one in self.places()})
        if self.twin:
            [twin] = cloud.get("/v2.1/servers?name=twin", "servers")
            cloud.revive(twin["id"])
            self.compare("twin", twin["id"], self.twin)

    def compare(self, name, id, wanted):
        found = self.cloud.read(id, list(wanted))
        assert found == wanted, f"the data of {name} is {found} instead of {wanted}"

    def tidy(self):
        """Verify that the guest can write, and delete what the cell has created. Return whether `web` is as before."""
        cloud, fixture = self.cloud, self.fixture
        fixture.data = cloud.write(cloud.id, self.places())
        facts = cloud.facts()
        if SNAPSHOT in self.equipment:
            self.check_snapshot(facts)
        is_in_use = {name: one for name, one in facts["volumes"].items() if one[0] == "in-use" and name == "spare"}
        cloud.delete_all_but(fixture.facts | {"servers": {cloud.id}, "volumes": fixture.facts["volumes"] | is_in_use})
        return cloud.facts() == fixture.facts

    def check_snapshot(self, facts) -> None:
        """Restore the fixture's snapshot and verify its data, if the server or its volume has moved to another host."""
        cloud, fixture = self.cloud, self.fixture
        has_volume_moved = facts["volumes"]["data"][2] != fixture.facts["volumes"]["data"][2]
        if has_volume_moved or facts["host"] != HOME:
            places, options = ((ROOT, VOLUME), ()) if has_volume_moved else ((ROOT,), ("--no-volumes",))
            cloud.must("snapshot", "restore", "web", "base", *options, "--yes")
            self.compare("the snapshot", cloud.id, {one: fixture.in_snapshot[one] for one in places})

    def check_reports(self):
        cloud = self.cloud
        self.check_status()
        wait_for_none(cloud, "health issues", cloud.issues)
        wait_for_none(cloud, "leftovers", cloud.leftovers)
        [row] = json.loads(cloud.must("ps", "--json"))
        assert (row["status"], row["reason"]) == ("ACTIVE", None), f"`nova0 ps` shows {row} for a healthy server"

    def check_state_reports(self):
        """Verify that a health issue, `nova0 doctor` and an alert name a fault, and are silent about other states."""
        cloud = self.cloud
        self.check_report("health issue", cloud.issues)
        self.check_report("warning of `nova0 doctor`", lambda: list(cloud.doctor().values()))
        self.check_report("alert", lambda: list(cloud.open_alerts.values()))
        self.check_status()

    def check_report(self, what, found):
        def is_named():
            return any(map(self.state.is_named_in, found()))

        if self.state.is_fault:
            wait_until(is_named, lambda: f"a {what} that names the state, among {found()}", self.cloud.timeout_s, 2)
        else:
            assert not self.unexplained(found()), f"there is a {what} without a fault: {found()}"

    def unexplained(self, reports):
        return [one for one in reports if not (self.state.may_be_reported and self.state.is_named_in(one))]


def wait_for_none(cloud, what, found):
    wait_until(lambda: not found(), lambda: f"the end of the {what} {found()}", cloud.timeout_s, 1)


def check_silence(cloud):
    """Verify that `nova0 doctor` has no warning and that every alert has ended. This is too slow for each cell."""
    wait_for_none(cloud, "warnings of `nova0 doctor`", cloud.doctor)
    wait_for_none(cloud, "alerts", lambda: cloud.open_alerts)
