"""The tasks that the network service can start on a server. The compute service carries them out."""

from nova0.controller.conductor.kinds import Task, on_a_host
from nova0.objects.states import VmState

HAS_A_GUEST = on_a_host(VmState.ACTIVE, VmState.PAUSED, VmState.STOPPED)
ATTACH = Task(name="attach_interface", allowed=HAS_A_GUEST, state=None)
DETACH = Task(name="detach_interface", allowed=HAS_A_GUEST, state=None)
