"""Replace this machine's key without downtime, and permanently revoke the old key.

Use this command if the key may be compromised. If two machines share a key (a clone or a restored disk), run it on the
machine that you want to keep, and the other is evicted.

A controller certifies the new key over the existing connection. All nova0 processes on this machine switch together.
RPC calls in progress are preserved, but streams are disconnected. If nova0 is stopped, the key is replaced at its next
start.

Example:
    $ sudo nova0 node rekey
    key 66545a1eb493 is now 69f8074c70ba (certificate 2); the old key is revoked
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door, processes, settings
    from nova0.mesh.cluster.machine_key_rotation import WANTED
    from nova0.mesh.trust.identity import is_member

    state_path = settings.state_path(args)
    if not any(processes.holder(state_path, name) for name in ("host", "controller")):
        folder = state_path / "mesh"
        if not is_member(folder):
            raise Failure(f"{folder}: this machine is not in a cluster, so it has no key to rotate")
        (folder / WANTED).touch(mode=0o600)
        line = "nova0 is not running: the key will be rotated at the next start (`nova0 up`)"
        return Result({"at_next_start": True}, lambda: print(line))
    with mesh_door.local_node(args) as node:
        done = node.ask("rekey", 60.0)
    out = (
        "the old key is revoked"
        if done["retired"]
        else "the old key will be revoked as soon as a controller is reachable"
    )
    return Result(done, f"key {done['before'][:12]} is now {done['key'][:12]} (certificate {done['serial']}); {out}")
