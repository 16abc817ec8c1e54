"""List the destinations of alerts and heartbeats.

Example:
    $ nova0 alert list
    NAME       URL            SENDS                 STATUS  QUEUED  LAST MESSAGE
    email      mailtos://***  alerts                active  0       2027-01-02T03:10:45Z
    heartbeat  https://***    heartbeat every 60 s  active  0       -
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud import alerts

    found = alerts.listed(alerts.administrator(args))
    rows = [
        [
            one["name"],
            one["url"],
            alerts.kind(one),
            alerts.status(one),
            one["queued"],
            one["sent_at"] or "-",
            one["error"] or "",
        ]
        for one in found
    ]
    columns = ["NAME", "URL", "SENDS", "STATUS", "QUEUED", "LAST MESSAGE", "ERROR"]
    return Result(found, Rows(columns, rows, alerts.NONE_YET, least=["URL"], below="ERROR"))
