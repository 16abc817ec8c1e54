"""Sends the commands on standard input to Ceph's monitors, and prints their answers as JSON.

The system's Python runs this file, because only that interpreter has Ceph's bindings. It imports nothing from nova0.
"""

from __future__ import annotations

import json
import sys

import rados  # type: ignore[import-not-found]


def main() -> None:
    cluster = rados.Rados(conffile=sys.argv[1], conf={"client_mount_timeout": "8", "rados_mon_op_timeout": "20"})
    try:
        cluster.connect()
    except rados.Error as error:
        sys.exit(f"Ceph's monitors do not answer, and a majority of them must run ({error})")
    answers = []
    for command in json.load(sys.stdin):
        data = command.pop("input", "").encode()
        code, output, message = cluster.mon_command(json.dumps({**command, "format": "json"}), data)
        if code:
            sys.exit(f"Ceph refuses `{command['prefix']}`: {' '.join(message.split()) or f'error {-code}'}")
        answers.append(json.loads(output) if output.strip() else None)
    print(json.dumps(answers))


if __name__ == "__main__":
    main()
