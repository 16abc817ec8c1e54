"""What could stand next on a line that begins with `nova0`: commands, options, and names of what there is.

A shell asks by `nova0 --complete WORD...`, the last word being the one begun, and reads a line for each. What an
argument names is told by its metavar: SERVER, IMAGE, FLAVOR, NETWORK, KEY, HOST, FILE. Where the cloud is away there
are no names, and nothing is said.
"""

from __future__ import annotations

import argparse
import contextlib
import glob
import os
import shlex
import signal
from collections.abc import Callable, Iterable
from typing import Any

from nova0.cli.nouns import NOUNS

WITHIN_S = 1.0  # a shell that waits longer is in the way


ParserOf = Callable[[str], argparse.ArgumentParser]  # of the commands that begin with that verb


def answer(words: list[str], verbs: set[str], parser_of: ParserOf) -> int:
    """Print the candidates. Never an error: a person is typing."""
    signal.signal(signal.SIGALRM, _late)
    signal.setitimer(signal.ITIMER_REAL, WITHIN_S)
    try:
        plain = [_meant(word) for word in words if word != "="] or [""]  # bash parts --option=value so
        found = list(candidates(plain, verbs, parser_of))
    except Exception:  # noqa: BLE001
        return 0
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
    for one in dict.fromkeys(found):
        if one.isprintable():
            print(one)
    return 0


def _meant(word: str) -> str:
    """What a shell makes of it: they ask with the word as typed, with backslashes and a quote that is still open."""
    for closed in (word, f"{word}'", f'{word}"'):
        with contextlib.suppress(ValueError):
            return " ".join(shlex.split(closed))
    return word


def _late(number: int, frame: Any) -> None:
    raise TimeoutError


def candidates(words: list[str], verbs: set[str], parser_of: ParserOf) -> Iterable[str]:
    """What the last word can become."""
    *before, begun = words
    known: Iterable[str]
    verb = next((word for word in before if word in verbs), None)
    if verb is None and not begun.startswith("-"):
        known = verbs
    else:
        known = _of_command(parser_of(verb or "version"), before, begun)
    return sorted(one for one in known if one.startswith(begun) and one not in before)


def _of_command(parser: argparse.ArgumentParser, before: list[str], begun: str) -> Iterable[str]:
    options: argparse.Action | None = None  # the one that waits for its value
    taken = 0
    for word in before:
        if options is not None:
            options = None
        elif word.startswith("-"):
            found = parser._option_string_actions.get(word)
            options = found if found is not None and found.nargs != 0 else None
        else:
            under = _under(parser)
            if under is not None and not taken and word in under.choices:
                parser, taken = under.choices[word], 0
            else:
                taken += 1
    if options is not None:
        return _values(options, begun)
    if begun.startswith("-"):
        return [name for name in parser._option_string_actions if name.startswith("--")]
    under = _under(parser)
    places = [action for action in parser._get_positional_actions() if action is not under]
    if under is not None and not taken:
        with contextlib.suppress(Exception):  # The verbs are offered even if the cloud does not answer.
            return [*under.choices, *(_values(places[0], begun) if places else ())]
        return under.choices
    if taken < len(places):
        return _values(places[taken], begun)
    return _values(places[-1], begun) if places and places[-1].nargs in ("+", "*") else []


def _under(parser: argparse.ArgumentParser) -> Any:
    return getattr(parser, "subcommands", None)


def _values(action: argparse.Action, begun: str) -> Iterable[str]:
    if action.choices is not None:
        return [str(choice) for choice in action.choices]
    kind = str(action.metavar or action.dest).upper()
    if "FILE" in kind.split("|"):
        return [f"{path}/" if os.path.isdir(path) else path for path in glob.glob(glob.escape(begun) + "*")]
    return [name for one in kind.split("|") if one in KINDS for name in KINDS[one]()]


def _listed(service: str, path: str, key: str) -> Callable[[], list[str]]:
    return lambda: [item["name"] for item in _cloud().get(service, path)[key] if item["name"]]


def _cloud(name: str | None = None) -> Any:
    from nova0.cli.cloud.cloud import Cloud

    return Cloud.of(argparse.Namespace(config_file=None), name)


def _images() -> list[str]:
    from nova0.cli.servers import launching

    return [image["name"] for image in launching.bootable(_cloud().get("image", "/images")["images"])]


def _keys() -> list[str]:
    return [entry["keypair"]["name"] for entry in _cloud().get("compute", "/os-keypairs")["keypairs"]]


def _hosts() -> list[str]:
    admin = _cloud(os.environ.get("OS_CLOUD") or "nova0-admin")
    return [service["host"] for service in admin.get("compute", "/os-services", binary="nova-compute")["services"]]


KINDS: dict[str, Callable[[], list[str]]] = {
    **{noun.name.upper(): _listed(*noun.collection) for noun in NOUNS if noun.collection},
    "IMAGE": _images,
    "KEY": _keys,
    "HOST": _hosts,
    "PROJECT": lambda: [one["name"] for one in _cloud().get("identity", "/auth/projects")["projects"]],
}
