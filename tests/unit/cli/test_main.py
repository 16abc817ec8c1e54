"""The frame of the command line: quick help, one line for an error, exit codes, commands found by file."""

from __future__ import annotations

import argparse
import resource
import subprocess
import sys

import pytest

from nova0.cli import grammar, main
from nova0.cli.commands import completion
from nova0.cli.parser import GROUPS

pytestmark = pytest.mark.quick

NOVA0 = [sys.executable, "-m", "nova0.cli.main"]
HEAVY = {"gevent", "zmq", "oslo_config", "requests", "rich", "libvirt", "peewee", "cryptography", "msgspec", "shtab"}
HEAVY |= {"subprocess", "tempfile"}  # These two alone take a fifth of the time of `nova0 --help`.


def run(*words: str, **more) -> subprocess.CompletedProcess:
    return subprocess.run([*NOVA0, *words], capture_output=True, text=True, timeout=60, **more)


@pytest.mark.timing
def test_help_takes_less_than_200_ms():
    took = []
    for _ in range(5):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        done = run("--help")
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        took.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
        assert done.returncode == 0 and "launch" in done.stdout
    assert min(took) < 0.2, took  # of processor: nothing in it waits, and other tests run beside it


@pytest.mark.parametrize("ungrouped", [[], ["console", "screenshot", "vnc"]])
def test_the_overview_loads_only_the_commands_that_it_describes(ungrouped, monkeypatch, capsys):
    if ungrouped:
        monkeypatch.delitem(GROUPS, "Consoles")
    complete, discover, loaded = main.build_parser().format_help(), main.discover, []
    monkeypatch.setattr(main, "discover", lambda verb=None: loaded.append(verb) or discover(verb))
    assert main.main(["--help"]) == 0
    assert (capsys.readouterr().out, sorted(loaded)) == (complete, ungrouped)


def test_reading_every_command_loads_nothing_heavy():
    script = "import sys; from nova0.cli.main import discover; discover(); print(' '.join(sys.modules))"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=60)
    assert HEAVY & {name.partition(".")[0] for name in done.stdout.split()} == set()


@pytest.mark.covers("S073")
def test_each_file_of_commands_is_a_command_with_help_and_example():
    found = main.discover()
    assert {("up",), ("down",), ("agent", "run"), ("config", "show"), ("launch",), ("doctor",)} <= set(found)
    for words, module in found.items():
        assert module.__doc__ and "Example:" in module.__doc__, words
        assert callable(module.configure) and callable(module.run), words


def test_wrong_usage_is_exit_code_2():
    assert main.main(["rm"]) == 2
    assert main.main(["nonesuch"]) == 2
    assert main.main([]) == 2


def test_a_failure_is_one_line_with_a_remedy_and_exit_code_1(tmp_path, capsys):
    assert main.main(["--config-file", str(tmp_path / "none.conf"), "config", "show"]) == 1
    said = capsys.readouterr().err
    assert said.count("\n") == 1 and "none.conf" in said and "check --config-file" in said and "Traceback" not in said


def test_an_unforeseen_error_is_one_line_and_debug_shows_where(monkeypatch, capsys):
    module = main.discover()[("version",)]
    monkeypatch.setattr(module, "run", lambda args: 1 / 0)
    assert main.main(["version"]) == 1
    assert "ZeroDivisionError" in capsys.readouterr().err
    with pytest.raises(ZeroDivisionError):
        main.main(["version", "--debug"])


def test_interrupt_is_exit_code_130(monkeypatch, capsys):
    def interrupted(args):
        raise KeyboardInterrupt

    monkeypatch.setattr(main.discover()[("version",)], "run", interrupted)
    assert main.main(["version"]) == 130


@pytest.mark.parametrize(
    ("words", "wanted"),
    [
        (["la"], ["launch"]),
        (["schedule", ""], ["explain", "record", "simulate"]),
        (["--debug", "launch", "--fl"], ["--flavor"]),
        (["completion", ""], ["bash", "fish", "zsh"]),
        (["top", "--sort", "=", "no"], ["node"]),
        (["launch", "tiny", "x", ""], []),
        (["'schedule'", '"ex'], ["explain"]),
        (["nonesuch", "x"], []),
        (["ser"], ["server"]),
        (["server", "add", "--fl"], ["--flavor"]),
        (["backup", "l"], ["list", "ls"]),
        (["backup", "prune", "--k"], ["--keep", "--key-file"]),
        (["vpn", "rev"], ["revoke"]),
    ],
)
def test_completion_knows_commands_options_and_choices(words, wanted, capsys):
    assert main.main(["--complete", *words]) == 0
    assert capsys.readouterr().out.split() == wanted


def test_the_bash_completion_works_in_bash(tmp_path):
    nova0 = tmp_path / "nova0"
    nova0.write_text(f'#!/bin/sh\nexec {sys.executable} -m nova0.cli.main "$@"\n')
    nova0.chmod(0o755)
    script = run("completion", "bash").stdout
    script += f"COMP_WORDS=({nova0} schedule ex); COMP_CWORD=2; _nova0 {nova0}; echo ${{COMPREPLY[@]}}"
    assert subprocess.run(["bash"], input=script, text=True, capture_output=True).stdout == "explain\n"


@pytest.mark.parametrize(
    ("words", "meant"),
    [
        (["pause"], "did you mean `openstack server pause`?"),
        (["volumes"], "did you mean `nova0 volume list`?"),
        (["attach"], "did you mean `nova0 volume attach`?"),
        (["server", "reboot"], "did you mean `nova0 server restart`?"),
        (["help", "image", "info"], "did you mean `nova0 image show`?"),
        (["lanch"], "did you mean `nova0 launch`?"),
        (["schedule", "explian"], "did you mean `nova0 schedule explain`?"),
        (["launch", "--flavour", "x"], "did you mean --flavor?"),
        (["top", "--sort", "nodes"], "did you mean node?"),
        (["up", "--port", "70000"], "--port 70000: must be between 0 and 65535"),
        (["log", "x", "--lines", "many"], "--lines 'many' is not an integer"),
        (["launch", "--timeout", "nan"], "--timeout nan: must be between 0 and "),
        (["ssh"], "are required: SERVER"),
    ],
)
def test_a_typo_is_answered_by_what_was_meant(words, meant, capsys):
    assert main.main(words) == 2
    last = capsys.readouterr().err.splitlines()[-1]
    assert meant in last and "{" not in last and "COMMAND" not in last


def test_help_begins_with_what_is_used_daily_and_fits_80_columns(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "80")
    main.main(["help"])
    shown = [
        line.split()[0] for line in capsys.readouterr().out.splitlines() if line.startswith("  ") and line[2] != " "
    ]
    assert shown[:4] == ["up", "launch", "ps", "list"]
    assert {words[0] for words in main.names()} <= set(shown)
    for words in main.names():
        assert main.main([*words, "--help"]) == 0
        long = [line for line in capsys.readouterr().out.splitlines() if len(line) > 80]
        assert all(len(line.split()) == 1 for line in long), (words, long)  # one word alone is not broken


def test_every_command_belongs_to_a_help_group():
    assert {words[0] for words in main.names()} | set(grammar.NOUNS) == set(" ".join(GROUPS.values()).split())


def test_help_names_what_a_command_takes_in_capitals():
    for words, module in main.discover().items():
        parser = argparse.ArgumentParser()
        module.configure(parser)
        for action in parser._get_positional_actions():
            name = str(action.metavar or action.dest)
            assert action.choices or not name.isidentifier() or name.isupper(), (words, name)


def test_version_tells_what_it_stands_on(capsys):
    import json

    assert main.main(["version", "--json"]) == 0
    assert {"nova0", "Python", "pyzmq"} <= set(json.loads(capsys.readouterr().out))


def test_bash_completes_names_and_not_files_that_match_them(tmp_path):
    (tmp_path / "file").touch()
    script = completion.BASH + "named() { printf '%s\\n' '*' 'a b'; }; COMP_WORDS=(named rm ''); COMP_CWORD=2\n"
    script += "_nova0 named; printf '%s\\n' \"${COMPREPLY[@]}\""
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert done.stdout == "\\*\na\\ b\n"


def test_a_name_with_a_blank_completes_however_it_is_begun(tmp_path):
    (tmp_path / "my disk.img").touch()
    nova0 = tmp_path / "nova0"
    nova0.write_text(f'#!/bin/sh\nexec {sys.executable} -m nova0.cli.main "$@"\n')
    nova0.chmod(0o755)
    for begun, whole in ((r"my\ di", r"my\ disk.img"), ('"my di', "my disk.img"), ("'my di", "my disk.img")):
        script = f'{completion.BASH}\nCOMP_WORDS=(./nova0 image add "$1"); COMP_CWORD=3; _nova0 ./nova0\n'
        script += "printf '%s\\n' \"${COMPREPLY[@]}\""
        done = subprocess.run(["bash", "-c", script, "bash", begun], cwd=tmp_path, capture_output=True, text=True)
        assert done.stdout == f"{whole}\n", begun
