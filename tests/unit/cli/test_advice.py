"""Every `nova0` command in a message, a remedy or the web UI parses as it is printed."""

import ast
import contextlib
import io
import re
import shlex
from pathlib import Path

import pytest

from nova0.cli import main
from nova0.cli.parser import Parser

pytestmark = pytest.mark.once
REPO = Path(__file__).parents[3]
VALUE = "VALUE"  # It replaces what a program inserts. A user replaces the other words in capital letters.
# These are stored descriptions and API values, which give no advice.
NOT_ADVICE = ("Created by `nova0 login` on VALUE", "Managed by `nova0 addon`.", "nova0 network agent")
_PLACEHOLDER = re.compile(r"[A-Z]{2}|\AN\Z")
_QUOTED = re.compile(r"`(?:[A-Z0-9_]+=\S+ )?(?:sudo (?:-E )?)?nova0 ([a-z-][^`]*)`")
_ALONE = re.compile(r"\A(?:# )?(?:sudo )?nova0 ([a-z-][^`\n]*)\Z")
_JS_STRING = re.compile(r""""((?:[^"\\\n]|\\.)*)"|`((?:# )?(?:sudo )?nova0 [^`\n$]*)`""")


def python_texts(path):
    """Yield the line and the text of each string but the docstrings, the keys of tables and the regular expressions."""
    tree = ast.parse(path.read_text())
    skipped = {id(node.value) for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        if isinstance(node, ast.Dict):
            skipped.update(map(id, node.keys))
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "compile":
            skipped.update(map(id, node.args))
        elif isinstance(node, ast.JoinedStr):
            skipped.update(map(id, node.values))
            yield node.lineno, "".join(one.value if isinstance(one, ast.Constant) else VALUE for one in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in skipped:
            yield node.lineno, node.value


def script_texts(path):
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if line.lstrip().startswith(("//", "/*", "* ")):
            continue
        for found in _JS_STRING.finditer(re.sub(r"\$\{[^{}]*\}", VALUE, line)):
            yield number, re.sub(r"\{\w+\}", VALUE, (found[1] or found[2] or "").replace('\\"', '"'))


def commands_in(text, verbs):
    """Return the commands in backticks, or the whole text if that is a command and not a sentence about nova0."""
    alone = [one for one in _ALONE.findall(text) if one.split()[0] in verbs and len(one.split()) > 1]
    return _QUOTED.findall(text) + alone


@pytest.fixture
def objection(monkeypatch):
    """Return a function that returns why the command line would reject some arguments, or nothing."""
    parser, convert, check = main.build_parser(), Parser._get_value, Parser._check_value

    def is_open(text):
        return isinstance(text, str) and _PLACEHOLDER.search(text)

    monkeypatch.setattr(Parser, "_get_value", lambda *given: given[2] if is_open(given[2]) else convert(*given))
    monkeypatch.setattr(Parser, "_check_value", lambda *given: is_open(given[2]) or check(*given))

    def objection(command):
        words = shlex.split(re.split(r" (?:[|<>&;#]|2>)", command)[0].replace("...", ""))
        with contextlib.redirect_stderr(errors := io.StringIO()), contextlib.redirect_stdout(io.StringIO()):
            try:
                parser.parse_args(words)
            except SystemExit as ending:
                problem = errors.getvalue().strip().rpartition("\n")[2] if ending.code else ""
                return "" if VALUE in problem or "unknown parser" in problem else problem
        return ""

    objection.verbs = set(parser.verbs)
    return objection


@pytest.mark.parametrize(
    "text", ["run `nova0 restart`", "`nova0 image frob X`", "`nova0 ps --every`", "nova0 launch --restart often NAME"]
)
def test_a_wrong_command_is_noticed(objection, text):
    [command] = commands_in(text, objection.verbs)
    assert objection(command)


def test_every_advised_command_parses(objection):
    sources = [(path, python_texts) for top in ("nova0", "agents") for path in (REPO / top).rglob("*.py")]
    sources += [
        (path, script_texts) for path in (REPO / "nova0/webui/page").rglob("*.js") if "vendor" not in path.parts
    ]
    found = [
        (f"{path.relative_to(REPO)}:{line}", command)
        for path, texts in sources
        if "nova0 " in path.read_text()
        for line, text in texts(path)
        if text not in NOT_ADVICE
        for command in commands_in(text, objection.verbs)
    ]
    wrong = [f"{place}: nova0 {command}: {why}" for place, command in found if (why := objection(command))]
    assert len(found) > 500 and not wrong, "\n".join(wrong)
