"""Converts between the options of `nova0 launch` and a profile.

A profile stores each option as it was typed, so `--expires 2h` counts from each launch. For --user-data, it stores the
contents in base64, so a profile can never make a client read a local file.
"""

from __future__ import annotations

import argparse
import base64
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.cli import nouns
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.servers import sizes, user_data
from nova0.system import redaction

Configure = Callable[[argparse.ArgumentParser], None]
# An explicit option on one side also overrides the profile's options on the other side.
_ALTERNATIVES = (({"flavor"}, {"cpus", "memory", "disk"}), ({"container"}, {"instant"}), ({"cell"}, {"host", "lan"}))


def described(profile: dict[str, Any]) -> str:
    """Return a profile's options as a command line, without the user data and the values that look secret."""
    words = _words({key: "..." if key == "user-data" else one for key, one in profile["options"].items()})
    return shlex.join(map(_masked, words))


def _masked(word: str) -> str:
    option, _, text = word.partition("=")
    name, _, value = text.partition("=")
    if option == "--env" and redaction.is_secret(name, value):
        return f"--env={name}={redaction.MASK}"
    return f"--command={redaction.MASK}" if option == "--command" and redaction.is_secret("", text) else word


def collect(args: argparse.Namespace, configure: Configure) -> dict[str, Any]:
    """Return the options to store, from arguments whose values are still text. Raise Failure if they are invalid."""
    parser = _parser(configure)
    given = {max(one.option_strings, key=len)[2:]: getattr(args, one.dest) for one in parser._actions}
    options = {name: value for name, value in given.items() if _is_set(value)}
    if not options:
        raise Failure("specify at least one option, as in `nova0 profile create small --memory 1G`", code=2)
    if "user-data" in options:
        options["user-data"] = base64.b64encode(user_data.read(Path(args.user_data))).decode()
    _parse(parser, args.name, options)
    return options


def apply(cloud: Cloud, args: argparse.Namespace, configure: Configure) -> None:
    """Complete `args` from `args.profile`. The explicit values of a repeatable option follow those of the profile."""
    parser = _parser(configure)
    stored = _parse(parser, args.profile, nouns.PROFILE.find(cloud, args.profile)["options"])
    explicit = {one.dest for one in parser._actions if _is_set(getattr(args, one.dest))}
    if "flavor" in stored and sizes.requested(args):
        flavor = nouns.chosen(sizes.listed(cloud), stored["flavor"], "flavor")
        stored |= {"cpus": flavor["vcpus"], "memory": flavor["ram"], "disk": flavor["disk"]}
    overridden = {"lan"} if args.network == "none" else set()
    for left, right in _ALTERNATIVES:
        overridden |= (right if explicit & left else set()) | (left if explicit & right else set())
    for name, value in stored.items():
        if isinstance(value, list):
            setattr(args, name, value + (getattr(args, name) or []))
        elif name not in explicit | overridden:
            setattr(args, name, value)


def _parser(configure: Configure) -> argparse.ArgumentParser:
    configure(parser := argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False))
    return parser


def _parse(parser: argparse.ArgumentParser, name: str, options: dict[str, Any]) -> dict[str, Any]:
    """Return the values that these options give to the arguments of `launch`. Raise Failure if they are invalid."""
    try:
        parsed, unknown = parser.parse_known_args(_words(options))
        if unknown:
            raise ValueError(f"this version of nova0 cannot take {unknown[0].partition('=')[0]} from a profile")
        values = {key: value for key, value in vars(parsed).items() if _is_set(value)}
        for left, right in _ALTERNATIVES:
            if (first := left & values.keys()) and (second := right & values.keys()):
                raise ValueError(f"--{min(first)} cannot be combined with --{min(second)}")
        if "user_data" in values:
            values["user_data"] = base64.b64decode(values["user_data"], validate=True)
    except (argparse.ArgumentError, ValueError) as error:
        raise Failure(f"profile {name}: {error}", code=2) from None
    return values


def _words(options: dict[str, Any]) -> list[str]:
    pairs = [(name, one) for name, value in options.items() for one in (value if isinstance(value, list) else [value])]
    return [f"--{name}" if value is True else f"--{name}={value}" for name, value in pairs]


def _is_set(value: object) -> bool:
    return value is not None and value is not False and value != []
