"""Runs cells of the matrix of operations and states. tests/matrix/README.md describes it."""

import argparse
import os
import posix
import re
import resource
import shutil
import signal
import sys
import tempfile
import traceback
from collections import Counter
from fnmatch import fnmatchcase
from itertools import groupby
from pathlib import Path

TOP = Path(__file__).parents[2]
_open, _write, _exit, _signal = open, os.write, os._exit, signal.signal  # The simulation replaces these.


def shard(text: str) -> tuple[int, int]:
    """Return the number of a part and the count of all parts."""
    found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"expected N/M with N between 1 and M, such as 2/8, but got {text!r}")
    return int(found[1]), int(found[2])


def parse():
    parser = argparse.ArgumentParser(prog="scripts/matrix", description=__doc__)
    parser.add_argument("patterns", nargs="*", metavar="PATTERN", help="such as 'oci/*/crashing/*' (default: all)")
    parser.add_argument("--real", action="store_true", help="use real guests instead of the simulated drivers")
    parser.add_argument("--pairwise", action="store_true", help="only the cells that cover every pair of values")
    parser.add_argument("--release", metavar="COMMIT", help="with --real: test this release of tests/upgrade")
    parser.add_argument("--shard", type=shard, default="1/1", metavar="N/M", help="only the Nth of M parts")
    parser.add_argument("--results", type=Path, metavar="FILE", help="default: build/matrix/TIER.jsonl")
    parser.add_argument("--resume", action="store_true", help="skip the cells that have passed according to FILE")
    parser.add_argument("--list", action="store_true", help="print the cells instead of running them")
    args = parser.parse_args()
    if args.release is not None and not args.real:
        parser.error("--release needs --real, because the simulation runs only the code of this checkout")
    return args


def choose(args):
    from tests.matrix import cells

    chosen = cells.pairwise() if args.pairwise else cells.every()
    chosen = [cell for cell in chosen if any(fnmatchcase(str(cell), one) for one in args.patterns or "*")]
    number, count = args.shard
    return chosen[len(chosen) * (number - 1) // count : len(chosen) * number // count]


def cpu_s():
    return sum(sum(resource.getrusage(whose)[:2]) for whose in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def simulate(cells, results):
    """Run cells in a fork, because a simulation cannot be undone. The trace is saved beside the results."""
    from tests.matrix import runner
    from tests.matrix.simulated import SimulatedCloud
    from tests.simulation.system import setup
    from tests.simulation.system.kernel import KERNEL

    root = Path(tempfile.mkdtemp(prefix="nova0-matrix-", dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None))
    if not (pid := posix.fork()):
        try:
            _signal(signal.SIGINT, signal.SIG_DFL)  # A simulated process would catch KeyboardInterrupt.
            setup.run(root, 1, lambda: runner.run(SimulatedCloud(), cells, results, cpu_s))
        except BaseException:
            _write(2, traceback.format_exc().encode())
        finally:
            with _open(results.path.with_suffix(".log"), "w", errors="backslashreplace") as file:
                file.write("\n".join(KERNEL.trace))
            _exit(0)
    try:
        posix.waitpid(pid, 0)
    except KeyboardInterrupt:
        posix.kill(pid, signal.SIGKILL)
        posix.waitpid(pid, 0)
        raise
    finally:
        shutil.rmtree(root)


def main():
    args = parse()
    if args.real:
        from gevent import get_hub, monkey

        monkey.patch_all()
        get_hub().NOT_ERROR += (KeyboardInterrupt,)  # gevent would print it before raising it here.
    else:
        from tests.simulation.system import setup

        setup.prepare(lambda: None)
    from tests.matrix.runner import Results

    cells = choose(args)
    if args.list or not cells:
        print(*cells or ["no cell matches"], sep="\n")
        return int(not cells)
    path = args.results or TOP / f"build/matrix/{args.release or ('real' if args.real else 'simulated')}.jsonl"
    path.parent.mkdir(parents=True, exist_ok=True)
    results = Results(path.absolute())
    passed = {name for name, one in results.read().items() if args.resume and not one["finding"]}
    waiting = [cell for cell in cells if str(cell) not in passed]
    while waiting:
        if args.real:
            from tests.matrix import real

            real.run(waiting, results, args.release)
        else:  # A simulation keeps its trace and its ended processes in memory, so each state gets a new one.
            simulate(list(next(groupby(waiting, lambda cell: cell[:3]))[1]) if len(waiting) > 50 else waiting, results)
        if str(waiting[0]) not in (ended := results.read(is_new=True)):
            sys.exit(f"matrix: the cloud has not started, or the runner has crashed in the cell {waiting[0]}")
        waiting = [cell for cell in waiting if str(cell) not in ended]
    ended = results.read()
    counts = Counter(ended[str(cell)]["outcome"] for cell in cells)
    print(f"{len(cells)} cells: " + ", ".join(f"{count} {outcome}" for outcome, count in sorted(counts.items())))
    return int("FAILED" in counts)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        _write(2, b"matrix: interrupted; --resume continues the run\n")
        sys.exit(130)
