"""Build the deploy ramdisk of the redfish driver from Debian packages.

It needs Debian for amd64 with current package lists, and the package mtools. Run it again to get a newer kernel.

Example:
    $ sudo nova0 node build
    downloading 16 packages
    building the ramdisk for Linux 6.1.0-59-amd64
    wrote /var/lib/nova0/baremetal/ramdisk.iso
"""

import argparse

from nova0.cli.output import Result, reserved_for_json

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.failure import Failure
    from nova0.cli.machine import settings
    from nova0.host.image.tiny import CannotBuild
    from nova0.host.virt.baremetal.driver import DIRECTORY
    from nova0.host.virt.redfish import boot_iso

    state_path = settings.state_path(args)
    if not state_path.is_dir():
        raise Failure(f"{state_path} does not exist: run `nova0 up` or `nova0 join` first")
    target = state_path / DIRECTORY / boot_iso.NAME
    try:
        with reserved_for_json(args):
            boot_iso.build(target, print)
    except CannotBuild as error:
        raise Failure(str(error)) from None
    return Result({"path": target}, f"wrote {target}")
