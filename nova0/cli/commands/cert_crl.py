"""Print the current certificate revocation list of your project. It is valid for seven days.

Example:
    $ nova0 cert crl > crl.pem
"""

import argparse


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud

    cloud = Cloud.of(args)
    print(cloud.ask("GET", "nova0", f"/crls/{cloud.project_id}").text, end="")
    return 0
