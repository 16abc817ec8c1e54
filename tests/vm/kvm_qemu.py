"""A stand-in for qemu-system-x86_64 that answers libvirt's capability probe as a KVM host with a given CPU would.

It starts the real QEMU with emulation and relays the monitor, except for the three commands that describe the host.
It cannot run a guest. The file cpu.json beside it describes the CPU: see `HOSTS` in test_kvm_definitions.py.
"""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

QEMU = "/usr/bin/qemu-system-x86_64"


class Monitor:
    def __init__(self, path, cpu):
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(path)
        self._stream, self._cpu = connection.makefile("rwb"), cpu
        self.greeting = self._stream.readline()

    def answer(self, request):
        command, arguments = request["execute"], request.get("arguments", {})
        if command == "query-kvm":
            return {"return": {"enabled": True, "present": True}}
        if command == "query-cpu-model-expansion" and arguments["model"]["name"] == "host":
            return {"return": {"model": {"name": "base", "props": self._host()}}}
        answer = self._execute(command, arguments)
        if command == "query-cpu-definitions":
            host = self._host()
            for model in answer["return"]:
                needed = {} if model["name"] == "host" else self._properties(model["name"])
                model["unavailable-features"] = [name for name, on in needed.items() if on is True and not host[name]]
        return answer

    def _host(self):
        return self._properties(self._cpu["like"]) | self._cpu["differences"]

    def _properties(self, model):
        answer = self._execute("query-cpu-model-expansion", {"type": "static", "model": {"name": model}})
        return answer["return"]["model"]["props"]

    def _execute(self, command, arguments):
        self._stream.write(json.dumps({"execute": command, "arguments": arguments}).encode() + b"\n")
        self._stream.flush()
        return next(answer for answer in map(json.loads, self._stream) if "event" not in answer)


def main(words):
    if "none,accel=kvm:tcg" not in words:
        os.execv(QEMU, [QEMU, *words])
    path = words[words.index("-qmp") + 1].removeprefix("unix:").partition(",")[0]
    subprocess.run([QEMU, *(word.replace(path, f"{path}2").replace("kvm:tcg", "tcg") for word in words)], check=True)
    monitor = Monitor(f"{path}2", json.loads(Path(__file__).with_name("cpu.json").read_text()))
    os.unlink(f"{path}2")
    listener = socket.create_server(path, family=socket.AF_UNIX)
    if os.fork():
        return
    os.closerange(0, 3)  # libvirt waits for the end of the output.
    listener.settimeout(60)
    client = listener.accept()[0]
    client.sendall(monitor.greeting)
    for request in map(json.loads, client.makefile("rb")):
        client.sendall(json.dumps(monitor.answer(request) | {"id": request["id"]}).encode() + b"\r\n")


if __name__ == "__main__":
    main(sys.argv[1:])
