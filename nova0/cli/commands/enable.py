"""Install and enable a systemd unit that starts nova0 at boot.

Example:
    $ sudo nova0 enable
    nova0.service is enabled: this machine resumes as controller and host after a reboot
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    import os
    import shutil
    import sys

    from nova0.cli.failure import Failure
    from nova0.cli.machine import role, settings, unit

    if not unit.runs_systemd():
        raise Failure("systemd is not running: configure this machine's init system to run `nova0 up` at boot")
    if os.geteuid() != 0:
        raise Failure("installing the systemd unit requires root: use sudo")
    stored = role.load(settings.state_path(args))
    if stored is None:
        raise Failure("this machine has no role yet: run `nova0 up` or `nova0 join -` first")
    program = os.path.abspath(sys.argv[0]) if os.path.exists(sys.argv[0]) else shutil.which("nova0") or "nova0"
    unit.enable(program)
    return Result(
        {"unit": unit.PATH.name, "roles": stored.runs},
        f"{unit.PATH.name} is enabled: this machine resumes as {' and '.join(stored.runs)} after a reboot",
    )
