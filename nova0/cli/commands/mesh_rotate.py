"""Rotate this controller's signing key, or the root key, while the cluster is running.

The signing key (signer) issues the certificates of cluster members. Rotation requires the root key. That key has no
other use, so keep it off this machine, for example on a USB drive, and pass it with --root-key.

Members receive new certificates over their existing connections, and the old signer is dropped once all have one. If
some members are unreachable, it stays valid until you run the command again. --drop-now drops it anyway after
confirmation, and those members must rejoin. Operators created on this controller also get new certificates. While this
controller is up, using an operator key or running `nova0 operator renew` updates the key file.

--new-root-key FILE rotates the root key instead. The new key is written to FILE (mode 0600), and the old key can no
longer sign anything. Offline members are updated when they return. To resume an interrupted rotation, run the command
again with the same FILE.

Example:
    $ sudo nova0 mesh rotate --root-key /media/stick/root.key
    signer 5f2c91aa03be replaces 9b1e77d0c4f2, which is dropped
    lab1, lab2, lab3 have new certificates
    operators ann, bob have new certificates: `nova0 operator renew`, or any use of the key, fetches them
    $ sudo nova0 mesh rotate --root-key /media/stick/root.key --new-root-key /media/stick/root2.key
    root 8c5d10b2e6f7 is now active (version 2); sent to 3 of 3 nodes
    Copy /media/stick/root2.key to two safe places off this machine; the previous root key is obsolete
"""

import argparse
from typing import Any

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--root-key", metavar="FILE", help="root key file (default: the key stored on this machine)")
    parser.add_argument("--new-root-key", metavar="FILE", help="rotate the root key and write the new key to this file")
    parser.add_argument(
        "--drop-now", action="store_true", help="drop the old signer even if some members are unreachable"
    )
    parser.add_argument("--yes", action="store_true", help="with --drop-now: do not ask for confirmation")


def run(args: argparse.Namespace) -> Result:
    from pathlib import Path

    from nova0.cli import asking
    from nova0.cli.cluster import controllers
    from nova0.cli.failure import Failure
    from nova0.cli.machine import mesh_door, settings
    from nova0.mesh.cluster import signer_rotation

    folder = settings.state_path(args) / "mesh"
    root_key = Path(args.root_key) if args.root_key else folder / "root.key"
    if args.new_root_key and args.drop_now:
        raise Failure("--drop-now applies only to signer rotation: rotate the root first, then the signer", code=2)
    if args.drop_now:
        question = "Drop the old signer immediately? Unreachable members will have to join again."
        asking.confirm(question, args.yes)
    controllers.require_leader(args, folder.parent)
    with mesh_door.local_node(args, ("controller",)) as node:
        if args.new_root_key:
            changed = signer_rotation.rotate_root(
                folder, root_key, Path(args.new_root_key), lambda trust: node.ask("root", 300.0, trust=trust)
            )
            return Result(changed, lambda: _print_new_root(changed))
        result = signer_rotation.rotate(
            folder,
            root_key,
            lambda signed: node.ask("signers", 300.0, signed=signed),
            drop="now" if args.drop_now else "when all have",
        )

    def print_text() -> None:
        state = "which is dropped" if result["dropped"] else "which stays valid until all members have new certificates"
        print(f"signer {result['signer'][:12]} replaces {result['before'][:12]}, {state}")
        if result["reissued"]:
            print(f"{', '.join(result['reissued'])} have new certificates")
        if result["operators"]:
            names = ", ".join(result["operators"])
            print(
                f"operators {names} have new certificates: `nova0 operator renew`, or any use of the key, fetches them"
            )
        for host, why in result["missing"].items():
            print(f"{host} has no new certificate: {why}" + ("; it must join again" if result["dropped"] else ""))
        if not result["dropped"]:
            print("Run `nova0 mesh rotate` again when these hosts are reachable")

    return Result(result, print_text)


def _print_new_root(result: dict[str, Any]) -> None:
    since = "is now active" if result["changed"] else "is already active"
    reached = len(result["told"])
    known = reached + len(result["missing"])
    print(f"root {result['root'][:12]} {since} (version {result['version']}); sent to {reached} of {known} nodes")
    for name, why in result["missing"].items():
        print(f"{name} will be updated at its next handshake: {why}")
    for signer in result["dropped"]:
        print(
            f"signer {signer[:12]} does not belong to this controller and was dropped: the hosts that it certified "
            "must join again"
        )
    print(
        f"Copy {result['key_file']} to two safe places off this machine; the previous root key is obsolete\nIf the "
        "old key was compromised, replace the signer as well: `nova0 mesh rotate --drop-now --root-key "
        f"{result['key_file']}`"
    )
