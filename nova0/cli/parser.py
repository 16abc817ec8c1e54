"""The line's grammar as people meet it: help that fits the terminal, and what was probably meant by a typo."""

from __future__ import annotations

import argparse
import contextlib
import io
import re
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NoReturn

from nova0.cli import grammar, near, terminal
from nova0.cli.nouns import NOUNS
from nova0.cli.table import wrapped

OVERVIEW = """usage: nova0 [--config-file FILE] [--debug] [--version] COMMAND ...

A small OpenStack-compatible cloud without a message broker.

Basic commands:
  up                    Start a cloud on this machine
  launch, run           Create a server, or run a `docker run` line
  ps, show, log         List the servers, or show the details or the log of one
  shell, exec, cp       Log in to a server, run a program, or copy files
  start, stop, restart  Change a server's power state
  rename, copy, rm      Rename, copy or delete a server
  expose                Make a server reachable from other machines
  ui                    Show the address of the web UI
  doctor                Find problems and show how to fix them

Resources, as `nova0 NOUN VERB` with verbs such as list, create and delete:
{nouns}

{more}`nova0 help` lists all commands, and `nova0 COMMAND --help` describes one.
`nova0 completion --help` explains how to enable shell completion.
"""
GROUPS = {  # `nova0 help` shows the commands in this order.
    "Basic commands": "up launch ps list run show shell exec cp ssh ui page expose log start stop restart rm help",
    "Resources": " ".join(grammar.NOUNS),
    "Consoles": "console vnc screenshot",
    "Server management": "rename copy set update resize replicate rebuild rescue unrescue cdrom shelve unshelve "
    "lock unlock tag untag expire start-order import export",
    "Migration and evacuation": "migrate rebalance drain undrain fence evacuate-host",
    "Cluster management": "hosts token join client login logout agents doctor down leave destroy enable evict guests "
    "store restore status upgrade-check",
    "High availability": "failover controllers standby",
    "Monitoring and configuration": "watch trace top ping net schedule metrics usage quota config manage aws "
    "tls version completion",
    "RPC, agents and keys": "call cast mesh node tunnel",
}
ABOUT = {  # verbs that are nothing without a second word
    **{noun.name: noun.summary for noun in NOUNS if noun.summary},
    "aws": "Configure AWS clients and S3 quotas",
    "config": "Inspect the configuration",
    "db": "Maintain the database",
    "failover": "Keep the cloud running when one of three machines dies",
    "manage": "Administer the database directly, even with the API stopped",
    "mesh": "Inspect connections between nodes and rotate signing keys",
    "net": "Diagnose network connectivity",
    "node": "Manage bare-metal nodes, or rotate this machine's key",
    "schedule": "Analyze scheduling decisions",
    "standby": "Keep a copy of an SQLite controller on another machine",
    "store": "Reconcile or copy the controller's database",
    "tls": "Manage the API's ACME certificate",
}
# A newer flag begins like each of these flags. Their abbreviations still work, down to the one given here.
KEPT_ABBREVIATIONS = {
    "nova0 addon enable": {"--help": "--h"},
    "nova0 backup prune": {"--keep": "--k"},
    "nova0 backup-plan add": {"--debug": "--d", "--keep": "--k", "--tag": "--t"},
    "nova0 backup-plan set": {"--at": "--a"},
    "nova0 class add": {"--expires": "--e"},
    "nova0 doctor": {"--fake": "--f", "--help": "--h"},
    "nova0 image add": {"--user": "--u"},
    "nova0 image build": {"--config-file": "--c"},
    "nova0 share create": {"--config-file": "--c"},
    "nova0 import": {"--flavor": "--f"},
    "nova0 join": {"--config-file": "--c"},
    "nova0 launch": {
        "--config-file": "--c",
        "--debug": "--d",
        "--env": "--en",
        "--expires": "--e",
        "--help": "--he",
        "--host": "--ho",
        "--instant": "--i",
        "--network": "--ne",
        "--no-wait": "--no",
        "--spare": "--s",
        "--timeout": "--t",
        "--user-data": "--u",
        "--wait-ready": "--w",
    },
    "nova0 profile create": {"--env": "--en", "--network": "--n"},
    "nova0 resize": {"--debug": "--d"},
    "nova0 restore": {"--debug": "--d", "--keep-store": "--k", "--revive-access": "--r", "--server": "--s"},
    "nova0 set": {"--debug": "--d", "--help": "--h", "--no-wait": "--n", "--unset-env": "--u"},
    "nova0 sso add": {"--audience": "--a", "--debug": "--d"},
    "nova0 store accept": {"--config-file": "--c", "--debug": "--d"},
    "nova0 top": {"--sort": "--s"},
    "nova0 up": {"--ephemeral": "--e", "--host": "--ho", "--join": "--j"},
    "nova0 update": {"--help": "--h"},
    "nova0 volume create": {"--snapshot": "--s"},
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
    spellings: Collection[grammar.Words] = ()  # The top parser suggests these commands.
    command = ""  # This is the command that the parser runs. It differs from `prog` for an alias.
    subcommands: Any = None  # This is the result of `add_subcommands`.
    rearrange: Callable[[list[str]], list[str]] | None = (
        None  # It prepares a line that has the options of another program.
    )
    _verb_parser: Parser | None = None

    def __init__(self, **more: Any) -> None:
        super().__init__(formatter_class=Help, **more)

    def add_subcommands(self, **more: Any) -> None:
        """Prepare for subcommands. If the command also takes names, a second parser has them, as argparse needs."""
        if self._get_positional_actions():
            self._verb_parser = Parser(prog=self.prog, add_help=False)
        self.subcommands = (self._verb_parser or self).add_subparsers(title="commands", prog=self.prog, **more)

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse a line whose first argument may be a verb or a name. If both are possible, the result has `as_verb`."""
        if self.rearrange:
            args = self.rearrange(list(args))
        if self._verb_parser is None or not args:
            return super().parse_known_args(args, namespace)
        found, left, word = None, list[str](), args[0]
        muted = io.StringIO()
        with contextlib.suppress(SystemExit), contextlib.redirect_stdout(muted), contextlib.redirect_stderr(muted):
            found, left = super().parse_known_args(args)
            word = getattr(found, self._get_positional_actions()[0].dest)
        if word not in self.subcommands.choices or "--" in args[: args.index(word)]:
            return super().parse_known_args(args, namespace)
        verb, rest = self.subcommands.choices[word], list(args)
        rest.remove(word)
        if found is None or left:
            return verb.parse_known_args(rest, namespace)
        found.as_verb = (word, verb, rest)
        return found, left

    def format_help(self) -> str:
        if self.verbs is None:
            return (f"{self._verb_parser.format_help()}\n" if self._verb_parser else "") + super().format_help()
        columns, known = terminal.columns(), " ".join(GROUPS.values()).split()
        nouns = wrapped(", ".join(noun for noun in grammar.NOUNS if noun in self.verbs), min(columns, 80) - 2)
        added = {verb: text for verb, text in self.verbs.items() if verb not in known}
        more = f"{grouped(added, columns)}\n" if added else ""
        return OVERVIEW.format(nouns="\n".join(f"  {line}" for line in nouns), more=more)

    def format_all_commands(self) -> str:
        """Return the top parser's help with every command."""
        assert self.verbs is not None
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
        matches, kept = super()._get_option_tuples(option_string), KEPT_ABBREVIATIONS.get(self.command, {})
        return [one for one in matches if one[1] in kept and option_string.startswith(kept[one[1]])] or matches

    def _get_value(self, action: argparse.Action, text: str) -> Any:
        """Accept a synonym also where the verb is an argument, as in `nova0 manage flavor ls`."""
        if action.choices and action.nargs is None and not action.option_strings and text not in action.choices:
            text = next((one for one in action.choices if grammar.SYNONYMS.get(one) == text), text)
        return super()._get_value(action, text)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is None or value in action.choices:
            return
        known = [str(choice) for choice in action.choices]
        if not isinstance(action, argparse._SubParsersAction):
            raise argparse.ArgumentError(action, f"{value!r}: {near.instead(str(value), known)}")
        close = grammar.suggestion(self.prog, str(value), known, self.spellings)
        meant = f"did you mean `{close}`? " if close else ""
        listing = "nova0 help" if self.verbs else f"{self.prog} --help"
        terminal.complain(f"unknown command {value!r}: {meant}`{listing}` lists the commands")
        self.exit(2)

    def error(self, message: str) -> NoReturn:
        self.print_usage(sys.stderr)
        if message.startswith("argument "):  # "argument --port: 70000: ..."
            message = message.removeprefix("argument ").replace(": ", " ", 1)
        terminal.complain(message)
        self.exit(2)


def preset(parser: argparse.ArgumentParser, configure: Callable[[Any], None], **values: Any) -> None:
    """Give a verb the defaults of the command that `configure` defines, and these values, so that it can run it."""
    configure(other := argparse.ArgumentParser(add_help=False))
    parser.set_defaults(**{action.dest: action.default for action in other._actions} | values)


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
