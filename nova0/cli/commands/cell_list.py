"""List the cells of this cloud and the state of their links.

A name such as east/shop is a cell of the cell east. SERVERS includes the servers of such cells. This command requires
the admin role to show more than the state.

Example:
    $ nova0 cell list
    CELL       LINK  STATUS   SERVERS  HOSTS  FREE MEMORY  ADDRESS
    east       up    enabled  12       2      21.0 GiB     https://east.example.org:8774
    east/shop  down  enabled  -        1      6.5 GiB      -
"""

import argparse
import os

from nova0.cli.output import Result, age, say, show_table

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.servers import host_view

    cloud = Cloud.of(args)
    found = (cloud if os.environ.get("OS_CLOUD") else host_view.with_host_names(cloud)).get("nova0", "/cells")

    def print_text() -> None:
        rows = [
            [
                site["name"],
                site["state"],
                site["status"],
                site.get("servers", "-"),
                site.get("hosts", "-"),
                f"{site['free_memory_mb'] / 1024:.1f} GiB" if "free_memory_mb" in site else "-",
                site.get("url", "-"),
            ]
            for cell in found["cells"]
            for site in (cell, *cell["sites"])
        ]
        columns = ["CELL", "LINK", "STATUS", "SERVERS", "HOSTS", "FREE MEMORY", "ADDRESS"]
        show_table(
            columns, rows, empty="no cells: add one with `nova0 cell add NAME`", least=["ADDRESS", "FREE MEMORY"]
        )
        for cell in found["cells"]:
            if cell.get("error"):
                say(f"{cell['name']}: unreachable for {age(host_view.age_s(cell['since']))}: {cell['error']}")
        if parent := found["parent"]:
            say(f"this cloud is the cell {parent['cell_name']} of a parent; `nova0 cell revoke` ends that link")

    return Result(found, print_text)
