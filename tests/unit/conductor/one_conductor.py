"""A controller as a process of its own, on a store that others work on, too; its hosts are scripted and its own.

    one_conductor.py FOLDER STORE NUMBER HOSTS [api]

Says READY, begins when a line comes on standard input, ends when nothing is left to do in the store, and says what
its hosts hold and how often it committed: [{host: [uuid, ...]}, commits]. With `api` it has roomy hosts and an API
worker, whose URL follows READY, and is at work before that line.
"""

from gevent import monkey

monkey.patch_all()

import json  # noqa: E402
import os  # noqa: E402
import sys  # noqa: E402
from pathlib import Path  # noqa: E402

import gevent  # noqa: E402
from gevent.select import select  # noqa: E402
from nova0.agents.conductor import ConductorAgent  # noqa: E402

from nova0 import config  # noqa: E402
from nova0.controller.api.http import server  # noqa: E402
from nova0.controller.assembly import Controller  # noqa: E402
from nova0.controller.db.backends import factory  # noqa: E402
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow  # noqa: E402
from nova0.processes.api_ports import Place  # noqa: E402
from nova0.processes.api_workers.pool import Pool  # noqa: E402
from nova0.processes.api_workers.shared import Settings  # noqa: E402
from nova0.system.tasks import Tasks  # noqa: E402
from tests.local_net import LocalNet  # noqa: E402
from tests.unit.conductor.conftest import ScriptedHost  # noqa: E402

TIMEOUT_S = 180.0
ROOMY = {"memory_mb": 65536, "vcpus": 256}


def left():
    return OperationRow.select().where(OperationRow.state.in_(UNFINISHED)).exists()


def alone(folder):
    """A pause that fails where another one of the same server is under way, in whatever process."""

    def pause(uuid):
        os.close(os.open(folder / uuid, os.O_CREAT | os.O_EXCL))
        gevent.sleep(0.002)
        (folder / uuid).unlink()

    return pause


def main(folder, location, number, names, api):
    config.load([])
    net, store = LocalNet(timers=False), factory.open_store(location)
    hosts = [ScriptedHost(net, name, **ROOMY if api else {}) for name in names]
    for host in hosts:
        host.script["pause"] = alone(folder)
    bus = net.bus(f"ctl{number}", "controller", ("controller",))
    controller = Controller(
        store, bus, state_dir=folder, cluster_id="c", public_url="http://127.0.0.1:0", owner=f"ctl{number}#1"
    )
    bus.serve(ConductorAgent(controller))
    bus.start()
    commits = []
    store.on_commit(lambda: commits.append(1))
    controller.scheduler.views()  # what it believes of the hosts before anybody places anything
    url = ""
    if api:
        for host in hosts:
            host.join()
        listener = server.listen("127.0.0.1", 0)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        controller.start()
        settings = Settings(count=1, store=location, state_dir=folder, public_url=url, places=[Place("", 0, None)])
        Pool(controller.services, [listener], settings, Tasks()).start()
    print("READY", url, flush=True)
    select([sys.stdin], [], [])
    if not api:
        controller.start()
    with gevent.Timeout(TIMEOUT_S):
        while store.read(left):
            gevent.sleep(0.02)
    controller.stop()
    store.close()
    print(json.dumps([{host.name: list(host.guests_here) for host in hosts}, len(commits)]), flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), factory.located(sys.argv[2]), int(sys.argv[3]), sys.argv[4].split(","), sys.argv[5:])
