"""Compare the control plane of the working tree with that of another commit, in alternating rounds.

Both clouds simulate their host and listen on loopback. The results are written to build/bench if the
commit is the default one and all parts ran.
"""

from __future__ import annotations

from api import READS, rate  # This import applies gevent's patches, so it comes first.

# isort: split
import argparse
import http.client
import itertools
import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from cloud import ROOT, Cloud, cloud
from reports import measured, save_report

from tests.ports import free_port
from tests.upgrade.releases import V0_2_0, Environment, Release

SINGLE_BOOTS, CONCURRENT_BOOTS, LOAD_S = 14, 60, 0.4  # These apply to each round.
Command = list[str]
Samples = Iterator[tuple[str, int, float]]  # A sample has its row, the index of its version, and a value.


def starts(commands: list[Command], rounds: int) -> Samples:
    for number in range(rounds + 1):
        for version, command in enumerate(commands):
            first_response_s, ready_s = time_ephemeral_start(command)
            if number:  # The first start compiles the modules.
                yield "`up --fake --ephemeral` to the first response, s", version, first_response_s
                yield "`up --fake --ephemeral` until a server can be booted, s", version, ready_s


def time_ephemeral_start(command: Command) -> tuple[float, float]:
    """Return the seconds until the API responds and until the command reports that the cloud is ready."""
    port, start = free_port(), time.monotonic()
    words = [*command, "up", "--fake", "--ephemeral", "--json", "--port", str(port)]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, cwd="/") as process:
        while not responds(port):
            if process.poll() is not None:
                raise SystemExit("bench: the ephemeral cloud did not start")
            time.sleep(0.005)
        first_response_s = time.monotonic() - start
        process.stdout.readline()
        ready_s = time.monotonic() - start
        process.terminate()
    return first_response_s, ready_s


def responds(port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    try:
        connection.request("GET", "/")
        return connection.getresponse().status == 200
    except OSError:
        return False
    finally:
        connection.close()


def requests(commands: list[Command], rounds: int) -> Samples:
    """Alternate between two running clouds after each short measurement, because a machine's speed drifts."""
    os.environ["NOVA0_FAKE__VCPUS"] = str(rounds * (SINGLE_BOOTS + CONCURRENT_BOOTS))
    with ExitStack() as stack:
        clouds = [stack.enter_context(cloud("--fake", command=command, port=free_port())) for command in commands]
        for one in clouds:
            one.use_large_network()
        shown = [one.boot("shown") for one in clouds]

        def turns(count: int) -> Iterator[tuple[int, Cloud]]:
            for _, (version, one) in itertools.product(range(count), enumerate(clouds)):
                yield version, one

        for version, one in turns(rounds * SINGLE_BOOTS):
            yield "POST to ACTIVE, ms", version, 1000 * one.active_after("single")
        for version, one in turns(rounds):
            yield "boots per second", version, one.crowd(CONCURRENT_BOOTS)
        for name, (path, _) in READS.items():
            for version, one in turns(rounds):
                yield f"{name}, requests/s", version, rate(one, "GET", path.format(shown[version]), seconds=LOAD_S)


def resolve(commit: str) -> Release:
    found = subprocess.run(
        ["git", "-C", ROOT, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{commit}^{{commit}}"],
        capture_output=True,
        text=True,
    )
    if found.returncode:
        raise SystemExit(f"bench: this checkout has no commit {commit}")
    return Release(found.stdout[:8], found.stdout.strip())


def main() -> None:
    parts = {part.__name__: part for part in (starts, requests)}
    parser = argparse.ArgumentParser(prog="scripts/bench control", description=__doc__)
    parser.add_argument("--against", metavar="COMMIT", default=V0_2_0.name, help="default: %(default)s")
    parser.add_argument("--rounds", type=int, choices=range(2, 13), default=7, metavar="N", help="default: %(default)s")
    parser.add_argument("--only", choices=parts)
    args = parser.parse_args()
    baseline = resolve(args.against)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    samples: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    with tempfile.TemporaryDirectory(prefix="nova0-bench-") as folder:
        environments = Environment(Path(folder, "new"), None), Environment(Path(folder, "old"), baseline)
        commands = [[str(one.python), "-P", "-m", "nova0.cli.main"] for one in environments]
        for name in [args.only] if args.only else parts:
            print(name, file=sys.stderr)
            for row, version, value in parts[name](commands, args.rounds):
                samples[row][version].append(value)
    lines = [f"{measured()}, as medians of {args.rounds} alternating rounds.", ""]
    lines += [f"| Measurement | nova0 | {baseline.name} | Ratio |", "|---|---|---|---|"]
    for row, (new, old) in samples.items():
        ratio = median(ours / theirs for ours, theirs in zip(new, old, strict=True))
        values = (f"{float(f'{median(one):.3g}'):,g}" for one in (new, old))
        lines.append(f"| {row} | {' | '.join(values)} | {ratio:.2f} |")
    print(text := "\n".join(lines))
    if baseline.commit == V0_2_0.commit and not args.only:
        save_report("control", text)


if __name__ == "__main__":
    main()
