"""The line's grammar as people meet it: help that fits the terminal, and what was probably meant by a typo."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NoReturn

from nova0.cli import near, terminal
from nova0.cli.table import wrapped

GROUPS = {  # every verb, as `nova0 --help` shows them: what a newcomer needs first comes first
    "Basic commands": "up launch ps list show shell exec cp ssh ui page expose log start stop restart rm image "
    "volume network flavor vpn",
    "Consoles": "console vnc screenshot",
    "Server management": "resize rebuild rescue unrescue cdrom snapshot shelve unshelve backup-plan expire import "
    "export",
    "Migration and evacuation": "migrate rebalance drain undrain fence evacuate-host",
    "Cluster management": "hosts token join client agents doctor down leave destroy enable evict guests store backup "
    "restore status upgrade-check",
    "High availability and sites": "controllers standby cell",
    "AWS clients and certificates": "aws cert",
    "Teaching": "class trace",
    "Monitoring and configuration": "watch operation top ping net schedule metrics usage config manage "
    "version completion",
    "RPC, agents and keys": "call cast agent mesh node operator tunnel",
}
ABOUT = {  # verbs that are nothing without a second word
    "agent": "Run an agent in the foreground",
    "aws": "Configure AWS clients and S3 quotas",
    "cell": "Link other clouds below this one",
    "class": "Manage the users and projects of a class",
    "config": "Inspect the configuration",
    "db": "Maintain the database",
    "image": "Manage images",
    "manage": "Administer the database directly, even with the API stopped",
    "mesh": "Inspect connections between nodes and rotate signing keys",
    "net": "Diagnose network connectivity",
    "node": "Manage bare-metal nodes, or rotate this machine's key",
    "operation": "Follow or cancel long operations, such as a drain",
    "operator": "Manage operator keys, which grant access to every host",
    "schedule": "Analyze scheduling decisions",
    "standby": "Keep a copy of an SQLite controller on another machine",
    "store": "Reconcile or copy the controller's database",
    "volume": "Manage volumes",
}
# A newer flag begins like each of these flags. Their abbreviations still work, down to the one given here.
KEPT_ABBREVIATIONS = {
    "nova0 class add": {"--expires": "--e"},
    "nova0 doctor": {"--fake": "--f", "--help": "--h"},
    "nova0 image add": {"--user": "--u"},
    "nova0 image build": {"--config-file": "--c"},
    "nova0 join": {"--config-file": "--c"},
    "nova0 launch": {"--config-file": "--c", "--debug": "--d", "--instant": "--i", "--wait-ready": "--w"},
    "nova0 resize": {"--debug": "--d"},
    "nova0 restore": {"--debug": "--d"},
    "nova0 store accept": {"--config-file": "--c", "--debug": "--d"},
    "nova0 up": {"--ephemeral": "--e", "--host": "--ho", "--join": "--j"},
}
COMPLETION = (
    'To enable shell completion, add `eval "$(nova0 completion bash)"` to ~/.bashrc. For zsh and fish, see '
    "`nova0 completion --help`."
)


_SENTENCE = re.compile("[:;.] ")  # what is said after it is for the command's own help


class Help(argparse.HelpFormatter):
    """Docstrings are filled to the terminal's width, examples (indented) stay as they are; no word is broken."""

    def __init__(self, prog: str) -> None:
        super().__init__(prog, max_help_position=26, width=min(terminal.columns(), 120))

    def _fill_text(self, text: str, room: int, indent: str) -> str:
        return "\n".join(indent + line for line in _filled(text, room - len(indent)))

    def _split_lines(self, text: str, room: int) -> list[str]:
        return wrapped(" ".join(text.split()), room)


def _filled(text: str, room: int) -> Iterator[str]:
    paragraph: list[str] = []
    for line in [*text.splitlines(), ""]:
        if line and not line.startswith(" "):
            paragraph.append(line)
            continue
        if paragraph:
            yield from wrapped(" ".join(paragraph), room)
        paragraph = []
        yield from _example(line, room) if len(line) > room else [line]
    # the blank line that ends the last paragraph is argparse's to strip


def _example(line: str, room: int) -> Iterator[str]:
    """One that is too long: broken at blanks, a command so that it still works when copied."""
    indent = line[: len(line) - len(line.lstrip())]
    first, *more = wrapped(line.strip(), room - len(indent) - 6)
    end = " \\" if first.startswith("$ ") else ""
    yield indent + first + (end if more else "")
    for number, piece in enumerate(more, 1):
        yield f"{indent}    {piece}{end if number < len(more) else ''}"


class Parser(argparse.ArgumentParser):
    """`verbs`: what the top parser lists by groups, name -> one line."""

    verbs: Mapping[str, str] | None = None

    def __init__(self, **more: Any) -> None:
        super().__init__(formatter_class=Help, **more)

    def format_help(self) -> str:
        if self.verbs is None:
            return super().format_help()
        formatter = self._get_formatter()
        formatter.add_usage(self.usage, self._actions, self._mutually_exclusive_groups)
        formatter.add_text(self.description)
        for group in self._action_groups:
            if not any(isinstance(action, argparse._SubParsersAction) for action in group._group_actions):
                formatter.start_section(group.title)
                formatter.add_arguments(group._group_actions)
                formatter.end_section()
        formatter.add_text(self.epilog)
        usage, _, rest = formatter.format_help().partition("\n\n")
        text, _, options = rest.partition("\n\n")
        return f"{usage}\n\n{text}\n\n{grouped(self.verbs, terminal.columns())}\n{options.rstrip()}\n"

    def parse_args(self, args: Sequence[str] | None = None, namespace: Any = None) -> Any:  # type: ignore[override]
        found, left = self.parse_known_args(args, namespace)
        if left:
            of = getattr(found, "parser", self)
            options = [name for name in of._option_string_actions if name.startswith("--")]
            wrong = left[0].partition("=")[0]
            if wrong.startswith("-"):
                close = near.nearest(wrong, options)
                of.error(f"unknown option {wrong}" + (f": did you mean {close}?" if close else ""))
            of.error(f"unexpected arguments: {' '.join(left)}")
        return found

    def _get_option_tuples(self, option_string: str) -> Any:
        """Return the flags that an abbreviation may mean. An older flag wins over those that made it ambiguous."""
        matches, kept = super()._get_option_tuples(option_string), KEPT_ABBREVIATIONS.get(self.prog, {})
        return [one for one in matches if one[1] in kept and option_string.startswith(kept[one[1]])] or matches

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is None or value in action.choices:
            return
        known = [str(choice) for choice in action.choices]
        if not isinstance(action, argparse._SubParsersAction):
            raise argparse.ArgumentError(action, f"{value!r}: {near.instead(str(value), known)}")
        close = near.nearest(str(value), known)
        meant = f"did you mean `{self.prog} {close}`? " if close else ""
        terminal.complain(f"unknown command {value!r}: {meant}`{self.prog} --help` lists the commands")
        self.exit(2)

    def error(self, message: str) -> NoReturn:
        self.print_usage(sys.stderr)
        if message.startswith("argument "):  # "argument --port: 70000: ..."
            message = message.removeprefix("argument ").replace(": ", " ", 1)
        terminal.complain(message)
        self.exit(2)


def grouped(verbs: Mapping[str, str], columns: int) -> str:
    """The verbs of each group with what they do."""
    room = max(map(len, verbs)) + 4
    lines: list[str] = []
    others = sorted(verbs.keys() - " ".join(GROUPS.values()).split())
    for title, names in {**GROUPS, "More": " ".join(others)}.items():
        there = [name for name in names.split() if name in verbs]
        if there:
            lines += [f"{title}:", *_listed(there, verbs, room, columns), ""]
    return "\n".join(lines)


def _listed(names: Iterable[str], verbs: Mapping[str, str], room: int, columns: int) -> Iterator[str]:
    for name in names:
        first, *more = wrapped(_SENTENCE.split(verbs[name], maxsplit=1)[0], max(columns - room, 20))
        yield f"  {name}".ljust(room) + first
        yield from (" " * room + line for line in more)
