"""Entry of `nova0`: finds the commands, parses the line, runs one, turns errors into one line and a code.

Nothing heavy may be imported here: the commands bring what they need when they run.
"""

from __future__ import annotations

import argparse
import importlib
import os
import sys
from types import ModuleType

from nova0 import __version__, deprecation
from nova0.cli import commands, grammar, terminal
from nova0.cli.failure import Failure, NoCloud
from nova0.cli.parser import ABOUT, COMPLETION, GROUPS, Parser

EXIT_FAILED, EXIT_USAGE, EXIT_INTERRUPTED = 1, 2, 130
COMPLETE = "--complete"  # what the shells' completion asks by: the words so far, the last one begun


def names() -> list[tuple[str, ...]]:
    """("agent", "run") for every file in nova0/cli/commands."""
    files = [name for place in commands.__path__ for name in os.listdir(place)]
    names = [name[:-3] for name in files if name.endswith(".py") and name != "__init__.py"]
    return sorted(tuple(name.replace("__", "-").split("_")) for name in names)


def discover(verb: str | None = None) -> dict[tuple[str, ...], ModuleType]:
    """Command -> module; of all, or only those with a spelling that begins with `verb`."""
    wanted = {command for words, command in grammar.spellings(names()).items() if verb in (None, words[0])}
    return {
        words: importlib.import_module(f"{commands.__name__}.{'_'.join(words).replace('-', '__')}")
        for words in sorted(wanted)
    }


def build_parser(found: dict[tuple[str, ...], ModuleType] | None = None) -> Parser:
    """The whole parser, or that of some commands; also what docs/reference/commands.md and completion are made from."""
    found = discover() if found is None else found
    parser = Parser(
        prog="nova0",
        description="A small OpenStack-compatible cloud without a message broker. Run `nova0 up` to start one on "
        "this machine, or `nova0 COMMAND --help` for details and examples.",
        epilog=COMPLETION,
    )
    parser.add_argument("--version", action="version", version=f"nova0 {__version__}")
    _everywhere(parser, default=None)
    parser.add_subcommands(metavar="COMMAND", dest="command")
    parser.spellings = spelled = grammar.spellings(found, synonyms=False)
    groups: dict[tuple[str, ...], Parser] = {(): parser}
    parents = {words[:depth] for words in spelled for depth in range(1, len(words))}
    for words in sorted({*spelled, *parents}, key=lambda words: (len(words), words)):
        under = groups[words[:-1]].subcommands
        if words in spelled:
            synonym = grammar.SYNONYMS.get(words[-1])
            synonyms = [synonym] if synonym and (*words[:-1], synonym) not in spelled else []
            made = _add(under, words[-1], synonyms, found[spelled[words]])
        else:
            rest = ", ".join(sorted(" ".join(one[len(words) :]) for one in spelled if one[: len(words)] == words))
            about = ABOUT.get(words[-1], words[-1])
            made = under.add_parser(words[-1], help=f"{about} ({rest})", description=f"{about}.")
        made.command = " ".join(("nova0", *spelled.get(words, words)))
        if words in parents:
            made.add_subcommands(metavar="[COMMAND]" if words in spelled else "COMMAND", required=words not in spelled)
            groups[words] = made
    parser.verbs = {action.dest: action.help or "" for action in parser.subcommands._choices_actions}
    return parser


def _overview_parser() -> Parser:
    """Return a parser for the overview and the version. It loads only the commands that no group describes."""
    verbs = {words[0] for words in grammar.spellings(names(), synonyms=False)}
    ungrouped = verbs.difference(" ".join(GROUPS.values()).split())
    parser = build_parser({words: module for verb in ungrouped for words, module in discover(verb).items()})
    parser.verbs = {**dict.fromkeys(verbs, ""), **(parser.verbs or {})}
    return parser


def _add(under: argparse._SubParsersAction[Parser], name: str, synonyms: list[str], module: ModuleType) -> Parser:
    text = (module.__doc__ or "").strip()
    parser = under.add_parser(
        name, aliases=synonyms, help=text.partition("\n")[0].rstrip("."), description=text.replace("%", "%%")
    )
    _everywhere(parser, default=argparse.SUPPRESS)
    if getattr(module, "JSON", False):
        parser.add_argument("--json", action="store_true", help="print JSON instead of a table")
    module.configure(parser)
    parser.set_defaults(module=module, parser=parser)
    return parser


def _everywhere(parser: argparse.ArgumentParser, default: object) -> None:
    parser.add_argument(
        "--config-file",
        metavar="FILE",
        default=default,
        help="read this configuration file instead of the default files",
    )
    parser.add_argument(
        "--debug",
        action="store_true",
        default=False if default is None else default,
        help="show a traceback on errors",
    )


def main(argv: list[str] | None = None) -> int:
    """Run one command. Returns its exit code: 0, 1 failed, 2 wrong usage, 130 interrupted."""
    terminal.open_missing()
    if os.path.expanduser("~") == "~":  # a user without an entry in passwd
        os.environ["HOME"] = "/nonexistent"
    with terminal.guarded():
        return terminal.flushed(_main(argv))


def _main(argv: list[str] | None) -> int:
    words, verbs = sys.argv[1:] if argv is None else argv, {command[0] for command in grammar.spellings(names())}
    if words[:1] == [COMPLETE]:
        from nova0.cli import completing

        return completing.answer(words[1:], verbs, lambda verb: build_parser(discover(verb)))
    try:
        deprecation.wants_release_0_1()
    except ValueError as error:
        terminal.complain(str(error))
        return EXIT_USAGE
    words = _without_deprecated(words, verbs)
    if words in ([], ["-h"], ["--help"], ["--version"]):
        parser = _overview_parser()
    else:
        verb = _verb(words)
        parser = build_parser(discover(verb if verb in verbs else None))
    try:
        args = parser.parse_args(words)
    except SystemExit as ending:  # argparse has printed what it had to say
        return int(ending.code or 0)
    module = getattr(args, "module", None)
    if module is None:
        parser.print_help()
        return EXIT_USAGE
    try:
        if hasattr(args, "as_verb"):
            from nova0.cli import verb_or_name

            try:
                args = verb_or_name.resolve(args)
            except SystemExit:
                return EXIT_USAGE
        result = args.module.run(args)
        if result is None or isinstance(result, int):
            return int(result or 0)
        result.show(getattr(args, "json", False))
        return int(result.code)
    except Failure as failure:
        if args.debug and failure.__cause__:
            raise
        terminal.complain(_explained(args, failure))
        return failure.code
    except KeyboardInterrupt:
        terminal.complain("interrupted")
        return EXIT_INTERRUPTED
    except terminal.Unread:  # `nova0 watch | head`
        return 0
    except BrokenPipeError as error:  # what was drawn past the guard
        terminal.lose(error)
        return 0
    except Exception as error:
        if args.debug:
            raise
        terminal.complain(_one_line(error))
        return EXIT_FAILED


def _without_deprecated(words: list[str], verbs: set[str]) -> list[str]:
    """Translate a deprecated command line that the parser would reject. Other lines are returned unchanged."""
    position = _verb_position(words)
    if position is None:
        return words
    here_string = words[position] == "join" and "<<<" in words
    if words[position] in verbs and not here_string:
        return words
    from nova0.cli import compat

    return compat.without_here_string(words) if here_string else compat.rename_command(words, position)


def _verb(words: list[str]) -> str | None:
    """The first word that is no option: only its commands are read then."""
    position = _verb_position(words)
    return None if position is None else words[position]


def _verb_position(words: list[str]) -> int | None:
    rest = enumerate(words)
    for position, word in rest:
        if word == "--config-file":
            next(rest, None)
        elif word in ("-h", "--help"):  # of all
            return None
        elif not word.startswith("-"):
            return position
    return None


def _explained(args: argparse.Namespace, failure: Failure) -> str:
    if not isinstance(failure, NoCloud):
        return failure.message
    from nova0.cli.cluster import own_guests

    return own_guests.explained(args, failure)


def _one_line(error: Exception) -> str:
    message = getattr(error, "message", None) or str(error) or type(error).__name__
    line = " ".join(str(message).split())
    if isinstance(error, OSError) or getattr(error, "kind", None) or type(error).__module__.startswith("oslo_config"):
        return line  # these carry host, step and remedy already
    return f"{type(error).__name__}: {line} (this is a bug in nova0: `--debug` shows the traceback)"


if __name__ == "__main__":
    sys.exit(main())
