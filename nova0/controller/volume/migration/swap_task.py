"""The task with which a running guest mirrors one volume to another. The compute service carries it out."""

from nova0.controller.conductor.kinds import Task, on_a_host
from nova0.controller.volume.servers import mappings
from nova0.objects.states import VmState

SWAP = Task(
    name="swap_volume",
    allowed=on_a_host(VmState.ACTIVE, VmState.PAUSED, VmState.RESIZED),
    state=None,
    service_version=mappings.SERVICE_VERSION,
)
