"""Replay a workload on simulated hosts to see how a policy spreads, packs and rejects servers.

The workload is generated (--servers, --size, --lifetime, --seed) or read from a file. The file contains the output of
`nova0 schedule record`, or JSON lines such as {"boot": "a", "vcpus": 2, "memory_mb": 4096, "disk_gb": 20, "hints": {}}
and {"delete": "a"}. Hosts described in the file are used unless --hosts is given. The simulation uses the real
scheduler and its configuration. `--set` overrides a [scheduler] option for this run.

Example:
    $ nova0 schedule simulate --hosts 20 --set ram_weight_multiplier=-1
    placed             500
    rejected           0
    empty hosts        11
    ...
"""

import argparse
from typing import Any

from nova0.cli import number
from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--hosts", metavar="N[:VCPUS:MIB:GIB]", help="number and size of identical hosts (default: 10:16:65536:1000)"
    )
    parser.add_argument(
        "--servers",
        type=number.whole(1, 1_000_000),
        default=200,
        metavar="N",
        help="number of boots to generate (default: 200)",
    )
    parser.add_argument(
        "--size",
        action="append",
        default=[],
        metavar="VCPUS:MIB:GIB",
        help="server size to choose from (repeatable; default: 1:512:1 2:4096:20 4:8192:40)",
    )
    parser.add_argument(
        "--lifetime",
        type=number.real(0, 1e9),
        default=0,
        metavar="BOOTS",
        help="server lifetime, measured in boots (default: unlimited)",
    )
    parser.add_argument("--seed", type=number.whole(0), default=1, help="random seed for the workload (default: 1)")
    parser.add_argument(
        "--load", metavar="FILE", help="read the workload from a JSON lines file, or - for standard input"
    )
    parser.add_argument("--policy", help="scheduler_driver for this run")
    parser.add_argument(
        "--set", action="append", default=[], metavar="OPTION=VALUE", help="override a [scheduler] option"
    )
    parser.add_argument(
        "--png", metavar="FILE", help="plot host utilization and its history to FILE (requires matplotlib)"
    )


def run(args: argparse.Namespace) -> int:
    from oslo_config import cfg

    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.config import CONF
    from nova0.controller.scheduler import options, simulation

    assert options  # declares what is set below
    settings.load(args)
    for one in args.set:
        name, equals, value = one.partition("=")
        try:
            CONF.set_override(name, value.split(",") if "," in value else value, "scheduler")
        except (cfg.Error, ValueError) as error:
            raise Failure(f"--set {one}: {error}") from error
        if not equals:
            raise Failure(f"--set {one}: expected OPTION=VALUE")
    try:
        number, *sizes = (int(word) for word in (args.hosts or "10").split(":"))
        if number < 1 or len(sizes) > 3:
            raise ValueError
    except ValueError:
        raise Failure(f"--hosts {args.hosts}: expected N or N:VCPUS:MIB:GIB") from None
    drawn = [_size(text) for text in args.size or ["1:512:1", "2:4096:20", "4:8192:40"]]
    views = simulation.hosts(number, *sizes)
    try:
        if args.load:
            events = _recorded(args.load)
            known = [simulation.described(event.host, event.metadata) for event in events if event.host]
            views = known if known and not args.hosts else views
        else:
            events = list(simulation.generated(args.servers, drawn, args.lifetime, args.seed))
        outcome = simulation.run(views, events, args.policy or CONF.scheduler.scheduler_driver)
    except (OSError, ValueError) as error:
        raise Failure(str(error)) from error
    summary = outcome.summary()

    def print_text() -> None:
        for name, value in summary.items():
            shown = ", ".join(f"{k} {v}" for k, v in value.items()) or "-" if isinstance(value, dict) else value
            print(f"{name.replace('_', ' '):24} {shown}")

    Result(summary | {"servers": outcome.servers}, print_text).show(args.json)
    if args.png:
        _draw(outcome, args.png)
    return 0


def _size(text: str) -> tuple[int, int, int]:
    from nova0.cli.failure import Failure

    try:
        vcpus, memory_mb, disk_gb = (int(word) for word in text.split(":"))
    except ValueError:
        raise Failure(f"--size {text}: expected VCPUS:MIB:GIB") from None
    return vcpus, memory_mb, disk_gb


def _draw(outcome: object, path: str) -> None:
    import sys

    from nova0.cli.failure import Failure

    try:
        import matplotlib
    except ImportError:
        raise Failure("--png needs matplotlib: pip install nova0[plot]") from None
    matplotlib.use("Agg")
    from matplotlib import pyplot

    used, course = outcome.used, outcome.course  # type: ignore[attr-defined]
    figure, (hosts, time) = pyplot.subplots(1, 2, figsize=(11, 4), constrained_layout=True)
    hosts.bar(range(len(used)), [share * 100 for share in used.values()], width=1.0)
    hosts.set(xlabel="host", ylabel="memory in use, %", title="at the end", ylim=(0, 100))
    events = [event for event, _, _ in course]
    means, spreads = [mean * 100 for _, mean, _ in course], [spread * 100 for _, _, spread in course]
    time.plot(events, means, label="mean")
    low, high = (
        [m - s for m, s in zip(means, spreads, strict=True)],
        [m + s for m, s in zip(means, spreads, strict=True)],
    )
    time.fill_between(events, low, high, alpha=0.3, label="± deviation")
    time.set(xlabel="event", ylabel="memory in use, %", title="over time", ylim=(0, 100))
    time.legend()
    figure.savefig(path)
    print(f"saved the chart to {path}", file=sys.stderr)


def _recorded(name: str) -> list[Any]:
    """Return the events of a recorded load, from a file or from standard input. Raises OSError and ValueError."""
    import sys

    from nova0.controller.scheduler import simulation
    from nova0.system import user_text

    with open(sys.stdin.fileno() if name == "-" else name, "rb", closefd=name != "-") as file:
        raw = file.read()
    try:
        return list(simulation.recorded(iter(user_text.decode(raw).checked().split("\n"))))
    except ValueError as error:
        raise ValueError(f"--load {name}: {error}") from None
