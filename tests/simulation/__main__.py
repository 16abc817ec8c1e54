"""Runs nova0 in a deterministic simulation. tests/simulation/README.md describes it."""

import argparse
import hashlib
import json
import os
import posix
import resource
import runpy
import shutil
import signal
import sys
import tempfile
import traceback
from collections import Counter
from functools import partial
from pathlib import Path

from tests.simulation import reach
from tests.simulation.system import leaks, setup
from tests.simulation.system.kernel import KERNEL, Failed

TOP = Path(__file__).parents[2]
MAX_SEED_CPU_S, MAX_CASE_CPU_S = 300, 3000
_open, _exit, _write, _set_handler = open, os._exit, os.write, signal.signal  # The simulation replaces these.


def seeds(text):
    first, _, last = text.partition("-")
    if not (found := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return found


def cpu_s():
    return sum(sum(resource.getrusage(whose)[:2]) for whose in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def simulate(args, scenario, seed, root):
    """Run one seed in this process, and return its result."""
    failure = ""
    try:
        setup.run(root, seed, scenario if args.case else partial(scenario, seed))
    except Failed as error:
        failure = str(error).replace(str(root), "")
    trace = "\n".join([*KERNEL.trace, f"{KERNEL.turns} turns until {KERNEL.now:.6f}", failure, ""])
    if failure or args.trace:
        with _open(trace_file(args, seed), "w", errors="backslashreplace") as file:
            file.write(trace)
    figures = {"simulated s": KERNEL.now, "skipped s": KERNEL.skipped_s, "CPU s": cpu_s()}
    digest = hashlib.sha256(trace.encode(errors="backslashreplace")).hexdigest()[:16]
    return {"failure": failure, "digest": digest, "counts": {**KERNEL.counts, **figures}, "reach": reach.COUNTS}


def trace_file(args, seed):
    return args.output / f"{args.case or 'seed'}-{seed}.log"


def start(args, scenario, seed, scratch):
    """Start a seed in a fork, because a simulation cannot be undone. Return the process ID."""
    (root := scratch / f"{seed:010d}").mkdir()
    if pid := posix.fork():
        return pid
    try:
        limit_s = MAX_CASE_CPU_S if args.case else MAX_SEED_CPU_S
        resource.setrlimit(resource.RLIMIT_CPU, (limit_s, limit_s + 10))
        _set_handler(signal.SIGINT, signal.SIG_DFL)
        _set_handler(signal.SIGXCPU, lambda *_: KERNEL.fail(f"it needs over {limit_s} s of CPU time"))
        result = simulate(args, scenario, seed, root)
        with _open(root.with_suffix(".json"), "w") as file:
            json.dump(result, file)
    except BaseException:
        _write(2, traceback.format_exc().encode())
    finally:
        _exit(0)


def finish(args, seed, status, scratch):
    """Print the result of a seed, and return it."""
    shutil.rmtree(root := scratch / f"{seed:010d}")
    crash = {"failure": f"the simulation has crashed with the status {status}", "digest": "-"}
    result = json.loads(path.read_text()) if (path := root.with_suffix(".json")).exists() else crash
    if result["failure"]:
        choice = f" --case {args.case}" if args.case else ""
        print(f"seed {seed} FAILED: {result['failure']}")
        print(f"trace: {trace_file(args, seed)}\nreplay: scripts/simulate{choice} --seed {seed}", flush=True)
    elif len(args.seed) > 1:
        print(f"seed {seed}: {result['digest']}", flush=True)
    return result


def warm_up():
    """Do once what each seed would otherwise repeat."""
    from nova0 import rpcapi
    from nova0.mesh.codec import codecs_of
    from tests.aws.clouds import ISOLATED, Account
    from tests.contract import declared

    os.environ.update(ISOLATED)
    Account("http://127.0.0.1:1", "key", "secret", None)
    declared.collected("EXAMPLES")
    for surface in rpcapi.surfaces():
        codecs_of(surface)
    leaks.check()


def parse():
    parser = argparse.ArgumentParser(prog="scripts/simulate", description=__doc__)
    parser.add_argument("--seed", type=seeds, default="1", metavar="N[-M]", help="a seed or a range (default: 1)")
    parser.add_argument("--case", metavar="NAME", help="run this function of tests/simulation/cases.py instead")
    parser.add_argument("--jobs", type=int, default=1, metavar="N", help="run this many seeds at once (default: 1)")
    parser.add_argument("--trace", action="store_true", help="also save the traces of the seeds that pass")
    parser.add_argument("--output", type=Path, default=TOP / "build/simulation", metavar="DIR", help="for the traces")
    parser.add_argument("--first-failure", action="store_true", help="start no seed after one has failed")
    parser.add_argument("--reach", action="store_true", help="fail if the seeds miss a part that unreached.toml omits")
    parser.add_argument("--functions", action="store_true", help="also list the functions that no seed has called")
    return parser.parse_args()


def main():
    args = parse()
    args.output = args.output.absolute()
    args.output.mkdir(parents=True, exist_ok=True)
    scratch = Path(tempfile.mkdtemp(prefix="nova0-sim-", dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None))
    running, results, waiting = {}, {}, list(args.seed)
    try:
        if args.functions:
            reach.count_functions()
        setup.prepare(lambda: runpy.run_path(str(TOP / "tests/additions/service/sitecustomize.py")))
        from nova0.host.notes.feature import Notes

        from tests.simulation import cases, unattended

        Notes._apply = lambda _: None  # The sample service's daemon is a real process, which a simulation cannot have.
        if not (scenario := vars(cases).get(args.case) if args.case else unattended.main):
            _write(2, f"simulate: tests/simulation/cases.py has no function {args.case}\n".encode())
            return 1
        reach.install()
        warm_up()
        while waiting or running:
            if waiting and len(running) < max(args.jobs, 1):
                running[start(args, scenario, waiting[0], scratch)] = waiting[0]
                del waiting[0]
            else:
                pid, status = posix.wait()
                seed = running.pop(pid)
                results[seed] = finish(args, seed, status, scratch)
                if args.first_failure and results[seed]["failure"]:
                    waiting.clear()
    finally:
        for pid in running:
            posix.kill(pid, signal.SIGKILL)
            posix.waitpid(pid, 0)
        shutil.rmtree(scratch)
    return summarize(args, results)


def summarize(args, results):
    totals, reached, failed = Counter(), Counter(), [seed for seed in sorted(results) if results[seed]["failure"]]
    for result in results.values():
        totals.update(result.get("counts", {}))
        reached.update(result.get("reach", {}))
    missed = []
    if len(args.seed) > 1 or args.reach or args.functions:
        lines, missed = reach.report(reached, args.functions)
        print(*lines, sep="\n")
    if missed := args.reach and missed:
        print(f"NOT REACHED, and not in tests/simulation/unreached.toml: {', '.join(missed)}")
    print(", ".join(f"{name}: {count:.0f}" for name, count in sorted(totals.items())))
    speed = totals["simulated s"] / (totals["CPU s"] or 1)
    print(
        f"{len(results) - len(failed)} passed, {len(failed)} failed {failed or ''}; {speed:.0f} s for each CPU second"
    )
    digests = [results[seed]["digest"] for seed in sorted(results)]
    print(hashlib.sha256(" ".join(digests).encode()).hexdigest()[:16] if digests[1:] else digests[0])
    return int(bool(failed or missed))


if __name__ == "__main__":
    try:
        code = main()
        sys.stdout.flush()
    except (KeyboardInterrupt, BrokenPipeError) as error:
        code = 128 + (signal.SIGPIPE if isinstance(error, BrokenPipeError) else signal.SIGINT)
    _exit(code)  # The finalizers of the patched modules would print tracebacks.
