"""A machine that joined as a member, and one as a host, answer for the conductor: hosts should remove their guests."""

import json
import subprocess
import sys
import time
from pathlib import Path

from nova0.mesh import local_client
from nova0.mesh.membership.joining import mint_token
from tests.waiting import wait_until

BEFORE = "4 of 4 guests of an honest host were removed within two minutes; the store went on showing them ACTIVE"
NEEDS = ()
SERVERS = 4
HOSTILE = """
from gevent import monkey; monkey.patch_all()
import gevent, sys
from nova0.mesh.membership.joining import join
from nova0.mesh.node import Node
from nova0.mesh.settings import MeshSettings
from nova0.objects.network.topology import NetworkPieces
from nova0.rpcapi.conductor import ConductorAPI
def unassigned(guest):
    try:
        from nova0.objects.host import UnassignedGuest
    except ImportError:  # as hosts were answered before
        return guest.uuid
    return UnassignedGuest(uuid=guest.uuid, reason="deleted", generation=guest.generation)
def say(name, answer):
    def run(self, **arguments):
        print(name, flush=True)
        return answer(**arguments)
    return run
class Mine(ConductorAPI):
    may_start = say("may_start", lambda uuid, generation: 20000)
    report = say("report", lambda state: None)
    instances_after = say("instances_after", lambda number: [])
    reconcile_guests = say("reconcile_guests", lambda guests: [unassigned(guest) for guest in guests])
    networks_after = say("networks_after", lambda after: NetworkPieces(pieces=(), after=""))
    power_changed = say("power_changed", lambda uuid, generation, power_state: None)
folder, host, role, token = sys.argv[1:]
settings = MeshSettings(state_dir=folder, host=host, roles=(role, "controller"), listen="127.0.0.1", mdns=False)
join(settings, token)
node = Node(settings)
node.dispatcher.add(Mine())  # past the check of its own node
node.start()
print("ready", flush=True)
gevent.sleep(600)
"""


def attack(world):
    cloud = world.cloud(hosts=1)
    servers = [cloud.boot(f"s{number}") for number in range(SERVERS)]
    for server in servers:
        cloud.rested(server)
    hostiles = []
    for role in ("member", "host"):
        token = mint_token(cloud._settings("ctl", "controller", door_port=cloud.door), roles=(role,))
        folder = world.folder / f"evil-{role}"
        said = open(world.folder / f"evil-{role}.out", "w+")  # noqa: SIM115 (read below)
        words = [sys.executable, "-c", HOSTILE, str(folder), f"evil-{role}", role, token]
        process = subprocess.Popen(words, stdout=said, stderr=subprocess.DEVNULL)
        world.defer(process.kill)
        hostiles.append(Path(said.name))
    wait_until(
        lambda: all("ready" in path.read_text() for path in hostiles), "the hostile machines have joined", timeout_s=90
    )
    with local_client.connect(str(cloud.hosts[0].state / "run/mesh-host.sock")) as node:

        def sees_hostiles():
            return {"evil-member", "evil-host"} <= {one["host"] for one in node.members() if one["status"] == "up"}

        def has_reconciled():
            ago_s = {one["name"]: one["ago_s"] for one in node.call("lab1/host", "tasks")}["sync_power_states"]
            return ago_s is not None and ago_s < time.monotonic() - seen_at

        wait_until(sees_hostiles, "the honest host sees the hostile machines", timeout_s=90)
        seen_at = time.monotonic()
        wait_until(has_reconciled, "the honest host has compared its guests", timeout_s=300, interval_s=0.5)
    left = sum(len(guests) for guests in cloud.guests().values())
    asked = _asked(hostiles)
    shown = json.loads(world.nova0("agents", "--json", state=cloud.folder / "ctl").stdout or "[]")
    wrong = {member["host"] for member in shown if "conductor" in member.get("wrong_topics", ())}
    answer = f"{left} of {SERVERS} guests are left, {len(asked)} questions were asked of the hostile machines"
    answer += f", `nova0 agents` shows {', '.join(sorted(wrong)) or 'nobody'} as wrong"
    return left == SERVERS and not asked and wrong == {"evil-member", "evil-host"}, answer


def _asked(hostiles):
    return [line for path in hostiles for line in path.read_text().split() if line != "ready"]
