"""The process of an ephemeral cloud, as `nova0.testing` starts it: FOLDER PORT OWNER [HOSTS [EXTERNAL_NETWORK]].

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


def main(folder: Path, port: int, owner: int, hosts: int = 1, external_network: int = 1) -> None:
    if not folder.name.startswith("nova0-ephemeral-") or os.listdir(folder) != ["log"]:
        sys.exit(f"{folder} was not made for an ephemeral cloud: use `nova0 up --fake --ephemeral`")
    code, out = 1, os.fdopen(os.dup(1), "w")  # standard output will lead into the log
    try:
        _serve(folder, port, owner, hosts, bool(external_network), out)
        code = 0
    except Exception as error:  # noqa: BLE001 - for who started it: the log goes with the folder
        print(json.dumps({"error": str(error) or repr(error)}), file=out, flush=True)
    finally:
        # Nothing is worth stopping in order. Threads may still write: under another name they find no folder.
        try:
            shutil.rmtree(folder.rename(f"{folder}-ended"), ignore_errors=True)
        finally:
            os._exit(code)


def _serve(folder: Path, port: int, owner: int, hosts: int, external_network: bool, out: TextIO) -> None:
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

    process = EphemeralProcess(folder, port, hosts)
    facts = _seeded(folder, process.url, external_network)
    process.ready()
    gc.freeze()
    gc.enable()
    print(json.dumps(facts), file=out, flush=True)
    while not end.wait(LOOK_S) and owner in (0, os.getppid()):
        continue


def _seeded(folder: Path, url: str, external_network: bool) -> dict[str, Any]:
    """Give it what `nova0 up` gives a new cloud, but for a key, and a clouds.yaml. Returns its facts."""
    import gevent

    from nova0.cli.cloud import aws, clouds, seed
    from nova0.cli.cloud.cloud import Cloud
    from nova0.system import atomic_file

    known = clouds.passwords(folder)
    entries = {name: clouds.entry(url, user, known[user]) for name, user in clouds.NAMES.items()}
    path = folder / "clouds.yaml"
    atomic_file.write(path, json.dumps({"clouds": entries}, indent=2) + "\n", 0o600, sync=False)  # JSON is YAML
    demo, admin = Cloud(entries["nova0"]), Cloud(entries["nova0-admin"])
    gevent.joinall([gevent.spawn(one.sign_in) for one in (demo, admin)], raise_error=True)
    image = gevent.spawn(seed.image, admin, folder, fake=True, say=print)  # Another process inspects the image.
    seed.network(demo)
    seed.rules(demo)
    aws_environment = aws.environment(demo)
    image.get()
    if external_network:
        seed.external_network(admin, demo)
    return {
        "url": url,
        "pid": os.getpid(),
        "folder": str(folder),
        "environment": {"OS_CLIENT_CONFIG_FILE": str(path), "OS_CLOUD": "nova0"},
        "aws_environment": aws_environment,
        "clouds": entries,
        "token": admin.token,
    }


if __name__ == "__main__":
    main(Path(sys.argv[1]), *map(int, sys.argv[2:]))
