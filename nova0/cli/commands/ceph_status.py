"""Show the disks of the replicated storage, and whether a host may fail.

The exit code is 1 unless all data has three copies and three monitors run.

Example:
    $ nova0 ceph status
    HOST  DISK             SIZE       USED      MONITOR  VERSION  STATE
    lab1  state directory  200.0 GiB  12.1 GiB  yes      16.2.15  up
    lab2  state directory  200.0 GiB  12.1 GiB  yes      16.2.15  up
    lab3  /dev/sdb         238.5 GiB  12.1 GiB  yes      16.2.15  up
    volumes and snapshots reserve 40 of 169 GiB
    all data has three copies, so one host may fail
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cluster import ceph

    return ceph.show(args)
