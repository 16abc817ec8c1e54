"""Print the root certificate of your project's certificate authority.

With --json, the output also has the public URL of the revocation list.

Example:
    $ nova0 cert root > ca.pem
"""

import argparse

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> Result:
    from nova0.cli.cloud.cloud import Cloud

    root = Cloud.of(args).get("nova0", "/certificates/root")
    return Result(root, lambda: print(root["certificate"], end=""))
