"""Keeps this host's Ceph daemons as the controller defines them, and runs the controller's changes of the cluster."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec.structs import replace

from nova0.host.ceph import layout
from nova0.host.features.desired_state import DesiredState, require_trusted_store
from nova0.host.features.feature import Feature, HostContext
from nova0.host.features.specs import FeatureSpec
from nova0.objects.ceph import POOL, CephMember, CephPlan, ClusterStatus, Inspection, MemberStatus
from nova0.objects.errors import VolumeError
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.rpcapi.ceph import CephControllerAPI, CephHostAPI

if TYPE_CHECKING:
    from nova0.host.ceph.admin import Admin
    from nova0.host.ceph.member import LocalMember

POLL_INTERVAL_S = 2.0


class Ceph(Feature, CephHostAPI):
    """A host that is no member imports none of the add-on's other code."""

    def __init__(self, spec: FeatureSpec, context: HostContext) -> None:
        super().__init__(spec, context)
        self._host, self._state_dir, self._address = self.bus.host, context.state_dir, context.address
        self._volumes = context.volumes
        self._plan = DesiredState(self.bus, layout.plan_file(self._state_dir), CephPlan)
        self._local: LocalMember | None = None
        self._needs_plan, self._is_unknown, self._has_pool, self._error = False, False, False, ""

    def open(self) -> None:
        with suppress(VolumeError, OSError):  # The first synchronization reports the error.
            self._run_saved_plan()
        super().open()

    def close(self) -> None:
        super().close()
        self._set_member(None)

    def refresh_soon(self) -> None:
        self._needs_plan = True
        super().refresh_soon()

    def poll_interval_s(self) -> float | None:
        return POLL_INTERVAL_S if self._local else None

    def synchronize(self) -> None:
        """Keep the daemons running, and call the controller only after a request or while a step remains."""
        try:
            self._run_saved_plan()
            if self._needs_plan:
                self._needs_plan = False
                self._follow_controller()
            self._error = ""
        except Exception as error:
            self._needs_plan = True
            if isinstance(error, VolumeError | OSError):
                self._error = one_line(str(getattr(error, "message", error)))
            raise

    def troubles(self) -> list[Trouble]:
        found = []
        if self._is_unknown:
            found.append(
                Trouble(
                    what="the controller's database does not know the Ceph disk of this host, which keeps running",
                    remedy="run `nova0 addon enable ceph` if the add-on is disabled, or else "
                    f"`nova0 ceph add {self._host}`. Neither changes the data",
                    key="ceph unknown",
                )
            )
        if failure := self._failure():
            remedy = f"fix the cause, or copy the data from the other hosts with `nova0 ceph replace {self._host}`"
            remedy += ". If no other host has a copy, restore the servers and run `nova0 addon disable ceph --force`"
            title = f"The replicated storage on {self._host} has failed"
            found.append(Trouble(what=failure, remedy=remedy, key="ceph daemon", title=title))
        if self._local and any(one.is_outdated() for one in self._local.daemons.values()):
            what = "Ceph's packages were upgraded, but its daemons still run the previous version"
            found.append(Trouble(what=what, remedy="run `nova0 ceph restart`", key="ceph outdated"))
        if self._local and (error := self._local.daemons["osd"].units.error):
            what = f"systemd cannot order Ceph's shutdown, so a reboot would pause writes for longer: {error}"
            remedy = "fix the error of systemd, and then run `nova0 ceph restart`"
            found.append(Trouble(what=what, remedy=remedy, key="ceph delay"))
        return found

    def ceph_changed(self) -> None:
        self.refresh_soon()

    def ceph_inspect(self, disk: str, size_bytes: int) -> Inspection:
        from nova0.host.ceph import inspection

        if POOL in self._volumes.drivers and not self._has_pool:
            return Inspection(obstacles=(f"volume_backends already has a pool named {POOL}: rename it",))
        local, plan = self._local, self._plan.value
        if not (local and local.has("osd")):
            return inspection.inspect(self._state_dir, self._address, disk, size_bytes)
        found = inspection.inspect(self._state_dir, self._address, disk, size_bytes, local.disk)
        return replace(found, cluster=plan.cluster, member=plan.member, has_monitor=local.has("mon"))

    def ceph_member_status(self) -> MemberStatus:
        local = self._local
        return MemberStatus(
            ids=tuple({*layout.member_ids(self._state_dir), *([local.member.id] if local else ())}),
            revision=local.applied.revision if local and local.has("osd") else None,
            error=self._failure() or self._error,
        )

    def ceph_cluster_status(self) -> ClusterStatus:
        return self._admin().status()

    def ceph_configure(self) -> None:
        self._admin().configure()

    def ceph_drain(self, member: CephMember) -> bool:
        return self._admin().drain(member)

    def ceph_remove(self, member: CephMember) -> None:
        self._admin().remove(member, is_needed=self._plan.value.has_pool)

    def _admin(self) -> Admin:
        if self._local is None:
            raise VolumeError(f"{self._host} is not a member of the Ceph cluster")
        return self._local.admin

    def _failure(self) -> str:
        if self._local is None:
            return ""
        if not (self._local.has("osd") or self._plan.value.may_format):
            return "this host's Ceph data is missing"
        return next((one.error for one in self._local.daemons.values() if one.error), "")

    def _follow_controller(self) -> None:
        plan = self.bus.stub(CephControllerAPI).ceph_plan()
        require_trusted_store(self.bus)
        old = self._local if self._local and self._local.member.id != (plan.member and plan.member.id) else None
        self._is_unknown = bool(old and old.has("osd") and all(one.id != old.member.id for one in plan.retired))
        if self._is_unknown:  # Only an explicit retirement ends a member that has data.
            return
        if old:
            self._set_pool(is_wanted=False)
            old.erase()
        for member in plan.retired:
            self._new_member(member).erase()
        if plan.member:
            layout.root(self._state_dir).mkdir(exist_ok=True)
        self._plan.set(replace(plan, retired=()) if plan.member else CephPlan())
        self._run_saved_plan()
        if self._local and plan.cluster:
            self._needs_plan |= not self._local.follow(plan, plan.cluster)
        elif old or plan.retired:
            layout.remove_settings(self._state_dir)

    def _run_saved_plan(self) -> None:
        plan = self._plan.value
        self._set_member(plan.member if plan.cluster else None)
        if self._local and plan.cluster:
            self._local.write_settings(plan, plan.cluster)
            self._local.keep_running()
        self._set_pool(is_wanted=bool(self._local and plan.has_pool))

    def _set_member(self, member: CephMember | None) -> None:
        if self._local and member and self._local.member.id == member.id:
            self._local.member = member
            return
        for daemon in self._local.daemons.values() if self._local else ():
            daemon.close()
        self._local = self._new_member(member) if member else None

    def _new_member(self, member: CephMember) -> LocalMember:
        from nova0.host.ceph.member import LocalMember

        return LocalMember(self._state_dir, member, self._address)

    def _set_pool(self, *, is_wanted: bool) -> None:
        if is_wanted and POOL not in self._volumes.drivers:
            from nova0.host.ceph.pool import ReplicatedPool

            conf, machine = layout.conf_file(self._state_dir), self._volumes.machine
            self._volumes.add_pool(ReplicatedPool(conf, machine, lambda: self._plan.value.capacity_bytes))
            self._has_pool = True
        elif self._has_pool and not is_wanted:
            self._volumes.remove_pool(POOL)
            self._has_pool = False
