"""Explain a scheduling decision: the hosts that pass each filter, and their scores from each weigher.

In a cloud with cells, the choice of a cell is shown first. `local` stands for this cloud's own hosts, and the choice
among them follows. Each cell chooses its own host.

Name an existing server to see how it would be scheduled now, or describe a hypothetical server with `--flavor` and the
other options. No server is created or moved. This command requires the admin role.

Example:
    $ nova0 schedule explain --flavor m1.tiny --hint different_host=6a1c...
    FILTER               LEFT  REJECTED
    (hosts)              3
    ComputeFilter        2     lab3
    DiskFilter           1     lab1: wanted 100 GB of disk, lab1 has 73
    ...
    HOST  SUM   RAMWeigher
    lab2  3.00  1.00 (7680)
"""

import argparse
from typing import Any

from nova0.cli import nouns
from nova0.cli.output import Result, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("server", nargs="?", metavar="SERVER", help="server name or ID")
    parser.add_argument("--flavor", help="flavor name or ID of the hypothetical server")
    parser.add_argument("--image", help="image name or ID of the hypothetical server")
    parser.add_argument("--zone", help="requested availability zone")
    parser.add_argument("--host", help="requested host")
    parser.add_argument("--hint", action="append", default=[], metavar="KEY=VALUE", help="scheduler hint (repeatable)")


def run(args: argparse.Namespace) -> Result:
    import os

    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings

    if bool(args.server) == bool(args.flavor):
        raise Failure("specify a server, or --flavor for a hypothetical one")
    hints: dict[str, object] = {}
    for hint in args.hint:
        key, equals, value = hint.partition("=")
        if not equals:
            raise Failure(f"--hint {hint}: expected KEY=VALUE")
        known = hints.get(key)
        hints[key] = value if known is None else [*(known if isinstance(known, list) else [known]), value]
    settings.load(args)
    admin = Cloud.named(os.environ.get("OS_CLOUD") or "nova0-admin")
    body: dict[str, object] = {"hints": hints} if hints else {}
    if args.server:
        found = admin.get("compute", "/servers/detail", all_tenants="true", name=f"^{args.server}$")["servers"]
        body["server"] = found[0]["id"] if len(found) == 1 else args.server
    else:
        flavor = nouns.FLAVOR.find(admin, args.flavor)
        body["flavor"] = flavor["id"]
        if args.image:
            body["image"] = nouns.IMAGE.find(admin, args.image)["id"]
    for name, value in (("availability_zone", args.zone), ("host", args.host)):
        if value:
            body[name] = value
    shown = admin.post("nova0", "/schedule/explain", body)
    is_placed = any(one["cell"] != "local" for one in (shown.get("cells") or {}).get("order", ()))
    code = 0 if args.json or is_placed or shown["order"] else 1  # With --json, the result says that no host is left.
    return Result(shown, lambda: _show_explanation(shown, is_placed=is_placed), code=code)


def _show_explanation(shown: dict[str, Any], *, is_placed: bool) -> None:
    if shown.get("cells"):
        _show_cells(shown["cells"])
    rows = [["(hosts)", shown["hosts"], ""]]
    rows += [[one["name"], one["left"], _some(one["removed"]) + _lack(one)] for one in shown["filters"]]
    show_table(["FILTER", "LEFT", "REJECTED"], rows)
    if not shown["order"]:
        print("\nno host is left" + (" in this cloud" if is_placed else ": No valid host was found"))
        if shown.get("remedy"):
            print(shown["remedy"])
        return
    names = sorted({name for host in shown["order"] for name in host["weights"]})
    names = [n for n in names if any(h["weights"].get(n, {}).get("weighted") for h in shown["order"])]
    print()
    show_table(
        ["HOST", "SUM", *names],
        [
            [host["host"], f"{host['sum']:.2f}", *(_weight(host["weights"].get(n)) for n in names)]
            for host in shown["order"]
        ],
        least=names[::-1],
    )


def _show_cells(ranking: dict[str, Any]) -> None:
    left = ranking["sites"]
    rows = [["(sites)", left, ""]]
    for one in ranking["filters"]:
        rows.append([one["name"], left := left - len(one["removed"]), _some(one["removed"])])
    show_table(["CELL FILTER", "LEFT", "REJECTED"], rows)
    print()
    if order := ranking["order"]:
        rows = [[one["cell"], *(f"{value:z.2f}" for value in (one["sum"], *one["weights"].values()))] for one in order]
        show_table(["CELL", "SUM", *order[0]["weights"]], rows)
        print()


def _some(hosts: list[str], most: int = 8) -> str:
    more = f" and {len(hosts) - most} more" if len(hosts) > most else ""
    return " ".join(hosts[:most]) + more


def _lack(one: dict[str, Any]) -> str:
    """Amounts, where the filter is about some."""
    return f": {one['lack']}" if one.get("lack") else ""


def _weight(weight: dict[str, float] | None) -> str:
    return f"{weight['weighted']:.2f} ({weight['raw']:g})" if weight else "-"
