"""Documents agree with the code: every command, option and agent is documented, every link leads somewhere."""

from __future__ import annotations

import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

REPO = Path(__file__).parents[2]
pages = runpy.run_path(str(REPO / "scripts/pages"))["pages"]
parts = runpy.run_path(str(REPO / "scripts/parts"))


@pytest.mark.covers("S050", "S037", "S097", "S106", "S402")
def test_generated_pages_and_the_sample_configuration_are_up_to_date():
    done = subprocess.run(
        [sys.executable, "scripts/pages", "--check"], cwd=REPO, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stderr


def test_every_command_has_its_page():
    from nova0.cli.main import discover

    text = (REPO / "docs/reference/commands.md").read_text()
    for words in discover():
        assert f"## nova0 {' '.join(words)}\n" in text


def test_commands_that_pages_and_messages_tell_people_to_type_exist():
    options = {}
    for section in (REPO / "docs/reference/commands.md").read_text().split("\n## nova0 ")[1:]:
        name, _, body = section.partition("\n")
        own = re.findall(r"--[a-z0-9-]+", "\n".join(re.findall(r"^\| `.*", body, re.MULTILINE)))
        options[name] = {*own, "--help", "--config-file", "--debug"}
        for line in re.findall(r"^Other spellings: .*", body, re.MULTILINE):
            options |= dict.fromkeys(re.findall(r"`nova0 (.*?)`", line), options[name])
    texts = [REPO / "README.md", *REPO.glob("docs/**/*.md"), *REPO.glob("nova0/**/*.py"), *REPO.glob("agents/*.py")]
    wrong = []
    for path in texts:
        for typed in re.findall(r"`(?:[A-Z0-9_]+=\S+ )?(?:sudo )?nova0 ([a-z][^`&<]*)", path.read_text()):
            words = typed.split()
            known = [name for n in (3, 2, 1) if (name := " ".join(words[:n])) in options]
            if known and (unknown := set(re.findall(r"(?<!\S)--[a-z0-9-]+", typed)) - options[known[0]]):
                wrong.append(f"{path.relative_to(REPO)}: nova0 {known[0]} has no {', '.join(sorted(unknown))}")
            if not known and not any(name.startswith(f"{words[0]} ") for name in options):
                wrong.append(f"{path.relative_to(REPO)}: there is no nova0 {words[0]}")
    assert wrong == []


def test_every_option_declared_in_the_source_is_documented():
    text = (REPO / "docs/reference/options.md").read_text()
    declared = {
        name
        for path in [*REPO.glob("nova0/**/*.py"), *REPO.glob("agents/*.py")]
        for name in re.findall(r'cfg\.(?!Deprecated)\w*Opt\(\s*"(\w+)"', path.read_text())
    }
    assert len(declared) > 20
    assert {name for name in declared if f"`{name}`" not in text} == set()


def test_every_option_explains_itself():
    for path in [*REPO.glob("nova0/**/*.py"), *REPO.glob("agents/*.py")]:
        for option in re.findall(r"cfg\.(?!Deprecated)\w*Opt\((?:[^()]|\([^()]*\))*\)", path.read_text()):
            assert "help=" in option, f"{path}: {option[:60]}"


@pytest.mark.covers("S402")
@pytest.mark.parametrize(
    "page",
    [
        *sorted(REPO.glob("*.md")),
        *sorted(REPO.glob("docs/**/*.md")),
        *sorted(REPO.glob("nova0/**/*.md")),
    ],
    ids=lambda path: str(path.relative_to(REPO)),
)
def test_links_lead_somewhere(page):
    for target in re.findall(r"\]\(([^)#]+)", page.read_text()):
        if "://" not in target:
            assert (page.parent / target).exists(), target


@pytest.mark.covers("S105")
def test_parts_and_their_page_agree_and_each_test_carries_its_mark():
    done = subprocess.run([sys.executable, "scripts/parts", "--check"], cwd=REPO, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def test_a_part_whose_test_does_not_exist_is_found():
    wrong = {
        "S001": {"name": "n", "works": "w", "state": "works", "tests": ["tests/unit/test_docs.py::test_nothing"]},
        "S002": {"name": "n", "works": "w", "state": "done"},
        "S050": {
            "name": "n",
            "works": "w",
            "state": "works",
            "tests": ["tests/unit/test_docs.py::test_generated_pages_and_the_sample_configuration_are_up_to_date"],
        },
        "S051": {
            "name": "n",
            "works": "w",
            "state": "works",
            "tests": ["tests/unit/test_docs.py::test_generated_pages_and_the_sample_configuration_are_up_to_date"],
        },
    }
    found = "\n".join(parts["faults"](wrong))
    assert "S001" in found and "no such test" in found
    assert "S002: state 'done'" in found
    assert "S050" not in found
    assert "S051" in found and "covers('S051')" in found


def test_every_mark_names_a_part_by_its_id():
    for path in REPO.glob("tests/**/*.py"):
        for arguments in re.findall(r"mark\.covers\(([^)]*)\)", path.read_text()):
            for part_id in re.findall(r'"([^"]*)"', arguments):
                assert re.fullmatch(r"S\d{3}", part_id), f"{path}: {part_id}"


def test_specification_names_tests_that_exist():
    for test in re.findall(r"`(tests/[^`]+)`", (REPO / "docs/reference/performance.md").read_text()):
        file, _, name = test.partition("::")
        assert f"def {name}(" in (REPO / file).read_text(), test


@pytest.mark.covers("S187", "S188", "S167", "S169")
def test_the_tables_that_stand_for_novas_are_there():
    text = (REPO / "nova0/controller/db/DESIGN.md").read_text().partition("## Nova's tables here")[2]
    schema = "".join(path.read_text() for path in (REPO / "nova0/controller/db/migrations").glob("*.sql"))
    named = {name for line in text.splitlines() for name in re.findall(r"`(\w+)`", line.rpartition(" | ")[2])}
    joined = {"_".join(pair) for pair in re.findall(r'JOIN TABLE FOR \w+ "(\w+)"\."(\w+)"', schema)}
    assert "| consoles, console_pools | none: " in text
    assert len(named) > 20 and not {name for name in named - joined if f'"{name}"' not in schema}
