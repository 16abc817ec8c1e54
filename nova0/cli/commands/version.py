"""Show the versions of nova0 and its dependencies.

Example:
    $ nova0 version
    nova0 0.2.0, Python 3.11.2, libvirt-python 9.0.0
"""

import argparse
import platform

from nova0.cli.output import Result

JSON = True


def configure(parser: argparse.ArgumentParser) -> None:
    pass


def run(args: argparse.Namespace) -> Result:
    from importlib import metadata

    from nova0 import __version__

    facts = {"nova0": __version__, "Python": platform.python_version()}
    for name in ("libvirt-python", "pyzmq", "gevent"):
        try:
            facts[name] = metadata.version(name)
        except metadata.PackageNotFoundError:
            facts[name] = "not installed"
    return Result(facts, lambda: print(", ".join(f"{name} {version}" for name, version in facts.items())))
