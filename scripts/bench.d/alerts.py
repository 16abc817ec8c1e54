"""Measures the time from a server's failure to its alert, and the writes of an idle cloud against release 0.4.0.

The part `idle` takes 18 minutes, because the usage history is written once in 15. The part `delay` needs root.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from cloud import SETTLED_S
from history import SERVERS, Rows, add_alert_destination, crowded_pair, written
from reports import measured, save_report

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from nova0.controller.compute.metrics import SAVE_INTERVAL_S
from nova0.host.image import tiny
from tests import alert_receivers, oci
from tests.ports import free_port
from tests.vm.hosts import Switch, run
from tests.vm.mixed_lab import MixedLab

BASELINE, PORTS, ROUNDS = "193e7305", (18796, 18798), 3
PANIC = "(while kill -0 $PPID; do sleep 0.1; done; echo c >/proc/sysrq-trigger) >/dev/null 2>&1 &"


def idle() -> Rows:
    with crowded_pair(BASELINE, PORTS) as (new, old):
        for one in (new, old):
            add_alert_destination(one, f"http://127.0.0.1:{free_port()}/")
        time.sleep(SETTLED_S)
        before = written(new), written(old)
        time.sleep(SAVE_INTERVAL_S)
        ours, theirs = written(new) - before[0], written(old) - before[1]
    result = f"{ours / theirs:.2f} ({ours >> 10} KiB against {theirs >> 10} in 15 minutes)"
    yield f"bytes that an idle cloud with {SERVERS} servers writes, relative to release 0.4.0", result, "1.1"


def delay() -> Rows:
    """Break a container and a virtual machine together, and wait for a webhook with the default timings."""
    if os.geteuid():
        print("bench: skipping the real guests, which need root", file=sys.stderr)
        return
    switch, delays = Switch(f"n0b{os.getpid()}"), {"app": [], "vm": []}
    with tempfile.TemporaryDirectory() as scratch:
        (folder := Path(scratch)).chmod(0o755)
        tiny.build(folder)
        run("skopeo", "copy", f"oci:{oci.build(folder)}", f"oci-archive:{folder}/app.tar")
        lab = MixedLab(switch, None, folder, hosts=1, drivers="libvirt,lxc")
        try:
            lab.start()
            lab.do("image", "add", folder / "app.tar", "--name", "app")
            with alert_receivers.webhook(folder / "webhook", ["ip", "netns", "exec", lab.first.namespace]) as webhook:
                lab.do("alert", "add", webhook.url)
                for number in range(ROUNDS):
                    for name, seconds in _fail_once(lab, webhook, number).items():
                        delays[name].append(seconds)
        finally:
            lab.end()
            switch.close()
    for name, failure in (("app", "a program's failure"), ("vm", "a kernel panic")):
        yield f"from {failure} to the message, the longest of {ROUNDS}", f"{max(delays[name]):.0f} s", "120 s"


def _fail_once(lab: MixedLab, webhook: alert_receivers.Webhook, number: int) -> dict[str, float]:
    lab.launch("app", f"app{number}", "--command", "'until [ -e /dev/shm/fail ]; do sleep 0.1; done; exit 3'")
    lab.launch("tiny", f"vm{number}")
    began, delays = {"app": time.monotonic()}, {}
    lab.shell(f"app{number}", "touch /dev/shm/fail", check=False)
    began["vm"] = time.monotonic()
    lab.do("ssh", f"vm{number}", PANIC)
    while len(delays) < len(began):
        if time.monotonic() - began["app"] > 600:
            raise SystemExit(f"bench: no alert has arrived: {webhook.messages()}")
        reported = " ".join(one["what"] for message in webhook.messages() for one in message["began"])
        for name in (name for name in began if f"server {name}{number} has failed" in reported):
            delays.setdefault(name, time.monotonic() - began[name])
        time.sleep(0.2)
    return delays


def main() -> None:
    parts = {part.__name__: part for part in (delay, idle)}
    parser = argparse.ArgumentParser(prog="scripts/bench alerts", description=__doc__)
    parser.add_argument("--only", choices=parts, nargs="+", default=list(parts))
    rows = [f"| {' | '.join(row)} |" for name in parser.parse_args().only for row in parts[name]()]
    print(text := "\n".join([f"{measured()}.", "", "| Measurement | Result | Goal |", "|---|---|---|", *rows]))
    save_report("alerts", text)


if __name__ == "__main__":
    main()
