"""The process that `nova0.testing` starts for a cloud: FOLDER PORT OWNER [HOSTS [EXTERNAL_NETWORK [LISTEN]]].

It prints one line of JSON: its facts, or {"error": ...}. It ends on SIGTERM, or when its parent is not the process
OWNER any more (0: never), and removes FOLDER.
"""

from __future__ import annotations

import gc
import json
import os
import shutil
import signal
import sys
from pathlib import Path
from typing import Any, TextIO

from nova0.system import monkey

LOOK_S = 0.2  # whether its owner is still there


def main(folder: Path, port: int, owner: int, hosts: int = 1, external_network: int = 1, *, listen: str = "") -> None:
    if not folder.name.startswith("nova0-ephemeral-") or os.listdir(folder) != ["log"]:
        sys.exit(f"{folder} was not made for an ephemeral cloud: use `nova0 up --fake --ephemeral`")
    code, out = 1, os.fdopen(os.dup(1), "w")  # standard output will lead into the log
    try:
        _serve(folder, port, owner, hosts, bool(external_network), listen, out)
        code = 0
    except Exception as error:  # noqa: BLE001 - for who started it: the log goes with the folder
        print(json.dumps({"error": str(error) or repr(error)}), file=out, flush=True)
    finally:
        # Nothing is worth stopping in order. Threads may still write: under another name they find no folder.
        try:
            shutil.rmtree(folder.rename(f"{folder}-ended"), ignore_errors=True)
        finally:
            os._exit(code)


def _serve(folder: Path, port: int, owner: int, hosts: int, external_network: bool, listen: str, out: TextIO) -> None:
    gc.disable()  # imports make little garbage
    for driver in ("psycopg", "psycopg2"):  # peewee would load them if they are installed, which is slow.
        sys.modules[driver] = None  # type: ignore[assignment]
    monkey.patch_all()
    os.environ["HOME"] = str(folder)
    os.chdir("/")

    import gevent
    from gevent.event import Event

    end = Event()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        gevent.signal_handler(number, end.set)

    from nova0.processes.ephemeral.process import EphemeralProcess
    from nova0.testing import credentials

    chosen = credentials.chosen()
    passwords = {user: chosen[name] for user, name in credentials.PASSWORDS.items() if name in chosen}
    process = EphemeralProcess(folder, port, hosts, listen, passwords)
    facts = _seeded(folder, process.url, external_network, chosen)
    process.ready()
    gc.freeze()
    gc.enable()
    print(json.dumps(facts), file=out, flush=True)
    while not end.wait(LOOK_S) and owner in (0, os.getppid()):
        continue


def _seeded(folder: Path, url: str, external_network: bool, chosen: dict[str, str]) -> dict[str, Any]:
    """Give it what `nova0 up` gives a new cloud, but for a key, and a clouds.yaml. Returns its facts."""
    import gevent

    from nova0.cli.cloud import clouds, seed
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.cloud.http_client import Answer, HttpClient
    from nova0.cli.ephemeral import facts
    from nova0.processes.ephemeral.process import SEEDING_HEADER
    from nova0.testing.credentials import ACCESS_KEY, SECRET_KEY

    class SeedingClient(HttpClient):
        def request(self, *args: Any, headers: dict[str, str] | None = None, **more: Any) -> Answer:
            return super().request(*args, headers={**(headers or {}), SEEDING_HEADER: "yes"}, **more)

    entries = facts.entries(url, clouds.passwords(folder))
    demo, admin = Cloud(entries["nova0"]), Cloud(entries["nova0-admin"])
    demo.client, admin.client = SeedingClient(), SeedingClient()
    gevent.joinall([gevent.spawn(one.sign_in) for one in (demo, admin)], raise_error=True)
    image = gevent.spawn(seed.image, admin, folder, fake=True, say=print)  # Another process inspects the image.
    seed.network(demo)
    seed.rules(demo)
    if ACCESS_KEY in chosen:
        blob = json.dumps({"access": chosen[ACCESS_KEY], "secret": chosen[SECRET_KEY]})
        key = {"type": "ec2", "user_id": demo.user_id, "project_id": demo.project_id, "blob": blob}
        demo.post("identity", "/credentials", {"credential": key})
    found = facts.describe(folder, url, demo, admin)
    image.get()
    if external_network:
        seed.external_network(admin, demo)
    return found | {"pid": os.getpid()}


if __name__ == "__main__":
    main(Path(sys.argv[1]), *map(int, sys.argv[2:6]), listen="".join(sys.argv[6:]))
