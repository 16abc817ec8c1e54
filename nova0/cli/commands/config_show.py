"""Show every option, its value, and where the value came from.

Example:
    $ nova0 config show
    OPTION                 VALUE           SOURCE
    DEFAULT.host           lab1            /etc/nova0/nova0.conf
    DEFAULT.state_path     /var/lib/nova0  default

Environment variables named NOVA0_<GROUP>__<OPTION> (NOVA0_<OPTION> for DEFAULT) override files. Settings that
`nova0 up` saved (port, address, driver) are passed to its processes as such variables, and shown as "nova0 up".
"""

import argparse

from nova0.cli.output import Result, Rows

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    import sys

    from nova0.cli import options
    from nova0.cli.checks import configuration
    from nova0.cli.machine import settings
    from nova0.config import CONF

    settings.load(args)
    settings.declare_all()
    configuration.warn(CONF.files())
    rows = options.everything(former_names=True)
    usual = "" if sys.stdout.isatty() else "default"  # where there is little room, only what somebody said
    shown = [[row.name, row.value, usual if row.origin == "default" else row.origin] for row in rows]
    columns = ["OPTION", "VALUE", "SOURCE"]
    return Result(
        [{"option": row.name, "value": row.value, "from": row.origin, "default": row.default} for row in rows],
        Rows(columns, shown, below="SOURCE"),
    )
