"""Rebuild: a new root disk of an image. Id, ports and addresses stay; the old disk goes once the new guest is ready."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.config import CONF
from nova0.controller.api import validation as v
from nova0.controller.api.compute.schemas import server as schemas
from nova0.controller.api.compute.views import server as views
from nova0.controller.api.request import Answer, Request
from nova0.controller.compute import boot_image, create
from nova0.controller.conductor.kinds import Payload, ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Commit, Done, message_of, record_fault
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.errors import BadRequest
from nova0.controller.expiry import times as expiry
from nova0.controller.hosts import debts
from nova0.controller.network import facade as networks
from nova0.controller.operations.replacement import IMAGE_PASSED, Replacement
from nova0.controller.operations.staged import new_disk_id
from nova0.controller.quota import check as quota
from nova0.objects import numa
from nova0.objects.instance import Cdrom, disk_on
from nova0.objects.states import TaskState, VmState

REBUILD = Task(
    name="rebuild", allowed=on_a_host(VmState.ACTIVE, VmState.STOPPED, VmState.ERROR), state=TaskState.REBUILDING
)


def _answer(request: Request, operation: OperationRow) -> Answer:
    """The server as it will be."""

    def closure() -> tuple[InstanceRow, views.Gathered]:
        row = InstanceRow.known("uuid", operation.subject)
        return row, views.gather(request, [row], one=True)

    row, known = request.store.read(closure)
    Replacement.changes(row, operation.data)
    row.task_state = TaskState.REBUILDING
    server = views.updated(request, row, known)
    server.pop("OS-EXT-SRV-ATTR:user_data", None)
    if request.at_least("2.54"):
        server["key_name"] = row.key_name
    if request.at_least("2.57"):
        server["user_data"] = row.user_data
    if CONF.enable_instance_password:
        server["adminPass"] = operation.data["secret"]["password"]
    return Answer({"server": server}, headers={"Location": server["links"][0]["href"]})


class Rebuild(Replacement):
    kind = "rebuild"
    steps = ("check_image", "begin", "fetch_image", "power_off", "define", "switch", "start", "finish")
    actions = (ServerAction(name="rebuild", task=REBUILD, body=schemas.REBUILD, answer=_answer, awaited=IMAGE_PASSED),)

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: Any) -> dict[str, Any]:
        if v.truth(body.get("preserve_ephemeral", False)):
            raise BadRequest("preserve_ephemeral: the current driver does not support preserving ephemeral partitions.")
        if body.get("trusted_image_certificates"):
            raise BadRequest("trusted_image_certificates: nova0 does not validate image certificates.")
        image, flavor = boot_image.ref(body["imageRef"].rsplit("/", 1)[-1], context), row.spec.flavor
        create.check_fit(flavor, image)
        if numa.wanted(flavor, image.properties) != numa.wanted(flavor, row.spec.image_properties):
            raise BadRequest("imageRef: that image asks for other NUMA cells or pinning than the server has.")
        expiry.check_of_server(body.get("metadata", {}), row.metadata)
        quota.metadata_items(row.project_id, len(body.get("metadata", ())))
        host = HostRow.one("host", row.host)
        storage = host.state.get("shared_storage", "") if host else ""
        spec: dict[str, Any] = {
            "image": image,
            "cdrom": Cdrom.for_image(image),
            "disk": disk_on(storage, new_disk_id()),
        }
        spec |= {
            ours: body[name]
            for name, ours in (("description", "description"), ("OS-DCF:diskConfig", "disk_config"))
            if name in body
        }
        spec |= {f"access_ip_v{n}": create.canonical(body[f"accessIPv{n}"]) for n in (4, 6) if f"accessIPv{n}" in body}
        if "key_name" in body:
            spec["keypair"] = create.keypair(context, body["key_name"])
        files = create.files(row.project_id, body.get("personality", []))
        create.checked(replace(row.spec, files=files, **spec))
        columns = {name: body[name].strip() for name in ("name", "hostname") if name in body}
        columns |= {"metadata": body["metadata"]} if "metadata" in body else {}
        return {
            "disk": spec["disk"],
            "images": cls.ids_of(image),
            "runs": row.vm_state != VmState.STOPPED,
            "spec": msgspec.to_builtins(spec),
            "columns": columns | {"encrypted_password": None},
            "secret": {
                "password": body.get("adminPass") or create.new_password(),
                "spec": {"files": files},
                "columns": {"user_data": create.user_data(body["user_data"])} if "user_data" in body else {},
            },
        }

    @classmethod
    def payload(cls, row: InstanceRow, data: dict[str, Any]) -> Payload:
        return "InstanceActionRebuildPayload", "1.9", {"trusted_image_certificates": None}

    def define(self) -> Done:
        self.ask(self.target, "prepare", *self.planned())
        return Done()

    def switched(self, old: InstanceRow) -> None:
        debts.owe(self.target, "drop_disk", self.uuid, old.generation, old.spec.disk)
        networks.touch({port.network_id for port in networks.rows_of(self.uuid)})  # DHCP gives out its host name

    def gave_up(self, error: Exception) -> Commit:
        """ERROR, as in Nova: clients take ACTIVE for a rebuild that worked."""
        if self.row.past_return or self.row.cancel or self.step == "check_image":
            return super().gave_up(error)

        def commit() -> None:
            self.rest(VmState.ERROR)
            message = f"It has its old disk, and a hard reboot ends this error: {message_of(error)}"
            record_fault(self.uuid, message, self.data.get("source"))

        return commit
