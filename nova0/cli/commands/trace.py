"""Show the path of a request through the cloud, with the time of each step.

For a server, the command traces its last action. `openstack server event list` shows the request IDs of earlier
actions. The controller keeps the last 1,000 write requests until it restarts. Only administrators see host names.

Example:
    $ nova0 trace first --svg boot.svg
    req-5b0c1f0e-...
    START MS  TOOK MS  TO          STEP
         0.0     12.4  api         POST /v2.1/servers
        13.1    912.0  conductor     boot
        13.2      4.9  conductor       schedule
        14.0      0.6  scheduler         select
    ...
"""

import argparse
from typing import Any

from nova0.cli.output import Result, say, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "what", metavar="SERVER|REQUEST_ID", help="server name or ID, or a request ID such as req-5b0c..."
    )
    parser.add_argument("--svg", metavar="FILE", help="write a sequence diagram to FILE, overwriting it if it exists")


def run(args: argparse.Namespace) -> Result:
    import re

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.servers import servers

    cloud, request_id = Cloud.of(args), args.what
    if not re.fullmatch(r"req-[0-9a-f-]{36}", request_id):
        server = servers.find(cloud, args.what)["id"]
        actions = cloud.get("compute", f"/servers/{server}/os-instance-actions", limit=1)["instanceActions"]
        if not actions:
            raise Failure(f"no actions are recorded for {args.what}")
        request_id = actions[0]["request_id"]
    trace = cloud.get("nova0", f"/traces/{request_id}")["trace"]
    if args.svg:
        diagram = cloud.ask("GET", "nova0", f"/traces/{request_id}/diagram").content
        try:
            with open(args.svg, "wb") as file:
                file.write(diagram)
        except OSError as error:
            raise Failure(f"{args.svg}: {error.strerror}") from error
    return Result(trace, lambda: _show(trace))


def _show(trace: dict[str, Any]) -> None:

    columns = ["START MS", "TOOK MS", "TO", "STEP"]
    more = [key for key in ("host", "error") if any(span[key] for span in trace["spans"])]
    rows = [
        [
            f"{span['start_ms']:8.1f}",
            f"{'...':>7}" if span["duration_ms"] is None else f"{span['duration_ms']:7.1f}",
            span["to"],
            "  " * depth + span["name"],
            *(span[key] for key in more),
        ]
        for span, depth in zip(trace["spans"], _depths(trace["spans"]), strict=True)
    ]
    say(trace["request_id"] + ("" if trace["finished"] else ": in progress"))
    show_table([*columns, *(key.upper() for key in more)], rows)
    for text in trace["missing"]:
        say(f"Missing: {text}")


def _depths(spans: list[dict[str, Any]]) -> list[int]:
    """Each is one deeper than the last that went to the lane it comes from; a step than its operation."""
    depths: list[int] = []
    of_lane: dict[str, int] = {}
    operation = None
    for span in spans:
        if span["to"] == "conductor" and span["from"] != "agent":
            if span["from"] == "api" or operation is None:
                depth = operation = of_lane.get("api", -1) + 1
            else:
                depth = operation + 1
        else:
            depth = of_lane.get(span["from"], -1) + 1
        if span["from"] != "agent":  # nothing is shown below what an agent asks
            of_lane[span["to"]] = depth
        depths.append(depth)
    return depths
