"""Print the root certificate of your project's certificate authority.

With --json, the output also has the public URL of the revocation list.

Example:
    $ nova0 cert root > ca.pem
"""

import argparse

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    """The command has no options of its own."""


def run(args: argparse.Namespace) -> int:
    from nova0.cli.cloud.cloud import Cloud
    from nova0.cli.output import show_json

    root = Cloud.of(args).get("nova0", "/certificates/root")
    if args.json:
        show_json(root)
    else:
        print(root["certificate"], end="")
    return 0
