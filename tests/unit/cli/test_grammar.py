"""`nova0 NOUN VERB`, its synonyms, and the older lines in which a verb is a name."""

import types

import pytest

from nova0.cli import grammar, main
from tests.unit.cli.test_everyday import admin as admin
from tests.unit.cli.test_everyday import nova0 as nova0
from tests.unit.cli.test_everyday import started as started


def parsed(line):
    words = line.split()
    return main.build_parser(main.discover(words[0])).parse_args(words)


@pytest.mark.quick
def test_every_noun_lists_as_json():
    nouns = {words[0] for words in grammar.spellings(main.names()) if words[1:]} & set(grammar.NOUNS)
    assert nouns == set(grammar.NOUNS)
    parser = main.build_parser()
    for noun in nouns:
        verbs = parser.subcommands.choices[noun].subcommands.choices
        assert "--json" in verbs["list"]._option_string_actions and verbs["ls"] is verbs["list"], noun
    assert set(grammar.ALIASES.values()) <= set(main.names())


@pytest.mark.quick
@pytest.mark.parametrize(
    ("new", "old"),
    [
        ("server add tiny web --i", "launch tiny web --instant"),
        ("image create x --u root", "image add x --user root"),
        ("baremetal delete one", "node rm one"),
        ("host evacuate lab2", "evacuate-host lab2"),
        ("manage flavor ls", "manage flavor list"),
        ("backup create --all list", "backup --all -- list"),
        ("backup --json ls dir", "backup dir --list --json"),
        ("backup verify dir", "backup dir --verify"),
        ("backup prune dir --keep 3", "backup dir --prune 3"),
        ("backup restore dir --server web", "restore dir --server web"),
        ("vpn create list --project demo", "vpn --client list demo"),
        ("vpn revoke laptop", "vpn --revoke laptop"),
        ("vpn rm --project demo", "vpn demo --delete"),
    ],
)
def test_two_spellings_run_the_same_function_with_the_same_arguments(new, old):
    first, second = (
        vars(one) | {"module": one.module.run, "parser": 0, "command": 0} for one in map(parsed, (new, old))
    )
    assert first == second


@pytest.mark.quick
def test_the_help_fits_one_screen(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "80")
    assert main.main(["--help"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80


@pytest.mark.quick
@pytest.mark.parametrize("line", ["backup list", "backup --no-images list", "backup list --all"])
def test_a_verb_without_a_path_is_still_the_path_of_a_backup(line, monkeypatch, capsys):
    monkeypatch.setattr("nova0.cli.commands.backup.run", lambda args: print(args.file, args.list))
    assert main.main(line.split()) == 0
    output = capsys.readouterr()
    assert output.out == "list False\n" and "`nova0 backup list PATH`" in output.err


def test_a_server_that_is_named_like_a_verb_keeps_its_meaning(nova0, started, monkeypatch, tmp_path, capsys):
    verb = types.SimpleNamespace(__doc__="List.", run=lambda args: print("the verb"))
    verb.configure = lambda parser: parser.add_argument("words", nargs="*")
    found = main.discover("snapshot") | {("snapshot", "list"): verb}
    monkeypatch.setattr(main, "discover", lambda word: found)
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", started.environment["OS_CLIENT_CONFIG_FILE"])
    monkeypatch.setenv("NOVA0_STATE_PATH", str(tmp_path / "state"))

    def runs_verb(line):
        assert main.main(line.split()) == 0
        return capsys.readouterr().out == "the verb\n"

    assert runs_verb("snapshot list") and runs_verb("snapshot list web")
    nova0("launch tiny list")
    assert not runs_verb("snapshot list") and not runs_verb("snapshot list web")
    assert runs_verb("snapshot ls") and runs_verb("snapshot list a b")


def test_a_volume_or_a_project_that_is_named_like_a_verb_keeps_its_meaning(nova0, admin):
    from nova0.cli.verb_or_name import _exists

    assert nova0("volume backup list --json") == nova0("vpn list --json") == []
    assert "required: NAME" in nova0("vpn revoke", code=2)
    assert "unexpected arguments: laptop" in nova0("vpn delete laptop", code=2)
    nova0("volume add list 1")
    assert "created backup monday of list" in nova0("volume backup list monday")
    admin.post("identity", "/projects", {"project": {"name": "delete"}})
    assert _exists(admin, "PROJECT", "delete") and not _exists(admin, "PROJECT", "list")


def test_resources_are_shown(nova0):
    nova0("server create tiny web")
    nova0("volume create data 1")
    nova0("volume attach data web")
    assert "@fake server web" in nova0("volume show data")
    assert "servers web" in nova0("network show private")
    assert "status active" in nova0("image show tiny")
    assert "2 GiB memory" in nova0("flavor show m1.small")


@pytest.mark.quick
def test_every_command_that_changes_something_has_json():
    without_changes = {"cert crl", "completion", "config sample", "dns export", "help", "log", "screenshot"}
    sessions = {"agent run", "console", "ssh", "tunnel", "vnc"}
    root, missing = main.build_parser(), set()
    for words in main.names():
        parser = root
        for word in words:
            parser = parser.subcommands.choices[word]
        if "--json" not in parser._option_string_actions:
            missing.add(" ".join(words))
    assert missing == without_changes | sessions
