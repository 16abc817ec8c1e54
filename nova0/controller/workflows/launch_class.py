"""Creates the same server in each project of a class."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import msgspec
from msgspec import UNSET

from nova0.controller.auth import expiry
from nova0.controller.compute import create
from nova0.controller.compute.hosts import outdated_servers
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.workflow import Progress, Result, Workflow
from nova0.controller.db.compute_tables import InstanceRow, KeypairRow
from nova0.controller.db.identity_tables import AssignmentRow, ProjectRow, RoleRow, UserRow
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.identity.credentials import Vault
from nova0.controller.image import boot_image
from nova0.controller.network import requested
from nova0.controller.network.service import default_network
from nova0.controller.servers import server_actions
from nova0.objects.capabilities import CONTAINER, vm_mode
from nova0.objects.states import TaskState, VmState

DELETION_TIMEOUT_S = 60.0
DEFAULT_KEY = "nova0"  # `nova0 launch` uploads a user's key under this name.


class LaunchState(Progress, kw_only=True):
    secret: str = ""  # The encrypted request, including its user data. It is erased when the operation ends.
    projects: list[tuple[str, str]]  # The ID and the name of each project.
    server_ids: list[str]  # Each project's server gets this ID, so that a repeated step creates no second one.
    requested: int = 0  # This many projects have been processed by the first step.
    building: list[int] = []  # These positions in `projects` have a new server and no result yet.


class LaunchClass(Workflow[LaunchState]):
    """Each project gets one result. The failure of one project does not affect the others."""

    kind = "launch-class"
    steps = ("create_servers", "wait_for_servers", "report")

    def create_servers(self) -> Done | RetryAfter:
        text = Vault(self.context.state_dir).opened(self.state.secret)
        if text is None:
            raise Failed("the key that encrypts the request is lost: launch the server again")
        return self.in_slices(self._create(msgspec.json.decode(text, type=create.Wanted)))

    def wait_for_servers(self) -> Done | RetryAfter:
        return self.in_slices(self._wait())

    def report(self) -> Done:
        if failed := sum(one.outcome == "failed" for one in self.state.results):
            raise Failed(
                f"{failed} of {self.state.total} projects did not get the server. Fix the causes and launch it again"
            )
        return Done()

    def _create(self, wanted: create.Wanted) -> Iterator[bool]:
        state, store = self.state, self.context.store
        state.stage = "creating servers"
        for position in range(state.requested, state.total):
            (project_id, _), server_id = state.projects[position], state.server_ids[position]
            while state.waited_s < DELETION_TIMEOUT_S and any(
                map(_is_deleting, store.read(partial(_named, project_id, wanted.name)))
            ):
                yield False
            try:
                found = store.write(partial(self._record_server, project_id, replace(wanted, uuid=server_id)))
            except ApiError as error:
                self._add_result(position, error=error.message)
            else:
                if found == server_id:
                    state.building = [*state.building, position]
                else:
                    self._add_result(position, id=found, outcome="skipped")
            state.requested += 1
            yield True

    def _record_server(self, project_id: str, wanted: create.Wanted) -> str:
        """Return the ID of the project's server of this name, after creating it if necessary. Raise ApiError."""
        assert wanted.uuid
        if InstanceRow.one("uuid", wanted.uuid):  # The step is being repeated after a restart.
            return wanted.uuid
        for server in _named(project_id, wanted.name):
            if server.vm_state == VmState.ERROR or _is_deleting(server):
                problem = "is being deleted" if _is_deleting(server) else "is in ERROR, and was kept"
                raise Conflict(f"The existing server {server.name} {problem}.")
            return str(server.uuid)
        if outdated_servers.is_marked(wanted.uuid):
            raise Conflict("The database was restored. If the server exists, `nova0 store accept --adopt` adds it.")
        user_id, key_name = _owner(project_id)
        # The administrator's role allows a private flavor and the snapshots of an image. Quotas still apply.
        admin = replace(self.caller.context, project_id=project_id, user_id=user_id)
        student = replace(admin, roles=frozenset({"member", "reader"}))
        networks = wanted.networks or "auto"
        if networks == "auto":
            own = (one for one in requested.usable(project_id) if one.project_id == project_id)
            networks = [{"uuid": one.id} for one in own if one.name == default_network.NAME][:1] or networks
        networks = requested.validate_request(student, networks)
        create.boot(admin, replace(wanted, key_name=key_name, networks=networks, admin_password=create.new_password()))
        if wanted.image_id and not boot_image.find(wanted.image_id, student):
            _share_image(wanted.image_id, project_id)
        return wanted.uuid

    def _wait(self) -> Iterator[bool]:
        state, store = self.state, self.context.store
        state.stage = "starting servers"
        for position in state.building:
            id = state.server_ids[position]
            read_boot = partial(OperationRow.where, "subject = ? AND kind = 'boot'", id)
            while (boot := store.read(read_boot)[0]).state in UNFINISHED:
                yield False
            if boot.state == "done":
                spec = store.read(partial(InstanceRow.known, "uuid", id)).spec
                lacks_key = not spec.keypair and vm_mode(spec.image_properties) != CONTAINER
                self._add_result(position, id=id, outcome="created", note="no SSH key" if lacks_key else "")
            else:
                store.write(partial(_delete_failed_build, id))
                self._add_result(position, error=boot.error or "The server was deleted before it started.")
            state.building = state.building[1:]
            yield True

    def _add_result(
        self, position: int, *, id: str = "", outcome: str = "failed", error: str = "", note: str = ""
    ) -> None:
        name = self.state.projects[position][1]
        result = Result(kind="server", id=id, name=name, outcome=outcome, error=error, note=note or UNSET)
        self.state.results = [*self.state.results, result]
        self.state.done += 1


def _named(project_id: str, name: str) -> list[InstanceRow]:
    rows = InstanceRow.where("project_id = ? AND name = ? AND deleted_at IS NULL", project_id, name)
    return [row for row in rows if row.vm_state != VmState.SOFT_DELETED]


def _is_deleting(server: InstanceRow) -> bool:
    return server.task_state in (TaskState.DELETING, TaskState.SOFT_DELETING)


def _owner(project_id: str) -> tuple[str, str | None]:
    """Return the student who gets the project's server, and the name of that student's SSH key. Raise Conflict."""
    project = ProjectRow.one("id", project_id)
    if project is None or not project.enabled or expiry.has_passed(project.extra):
        raise Conflict("The project has expired, or was disabled or deleted.")
    grants = AssignmentRow.where("target_id = ?", project_id)
    users = [user for id in {one.actor_id for one in grants} if (user := UserRow.one("id", id))]
    students = [one for one in users if one.default_project_id == project_id] or users  # A teacher may have a role too.
    students = [one for one in students if one.enabled and not expiry.has_passed(one.extra)]
    if not students:
        raise Conflict("All users of the project have expired, or were disabled or removed.")
    students.sort(key=lambda one: one.name)
    reader = RoleRow.get(name="reader", domain_id="").id
    members = [user for user in students if any(one.actor_id == user.id and one.role_id != reader for one in grants)]
    for user in members:
        if keys := KeypairRow.where("user_id = ? AND type = 'ssh'", user.id):
            return user.id, max(keys, key=lambda one: (one.name == DEFAULT_KEY, one.id)).name
    return (members or students)[0].id, None


def _share_image(image_id: str, project_id: str) -> None:
    """Make the project a member of the image, so that its users can rebuild and rescue their server."""
    if ImageRow.known("id", image_id).visibility == "private":
        # The former members of a private image must not regain their access.
        ImageMemberRow.delete().where(ImageMemberRow.image_id == image_id).execute()
        ImageRow.change({"id": image_id}, visibility="shared")
    ImageMemberRow.create(image_id=image_id, member_id=project_id, status="accepted")


def _delete_failed_build(server_id: str) -> None:
    """Delete a server that has never run, so that it uses no quota and the next launch can replace it."""
    server = InstanceRow.known("uuid", server_id)
    is_empty = server.launched_at is None and not outdated_servers.is_marked(server_id)
    if is_empty and server.deleted_at is None and server.vm_state == VmState.ERROR and server.task_state is None:
        server_actions.begin("forceDelete", server_id, server_actions.system_context(server))
