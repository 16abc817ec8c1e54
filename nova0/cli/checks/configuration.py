"""Finds lines of the configuration files that do not have the effect that their author expects."""

from __future__ import annotations

import subprocess
import sys

from nova0 import config, config_file
from nova0.cli import near, options
from nova0.cli.machine import settings
from nova0.config import CONF
from nova0.deprecation import warn_user
from nova0.drivers.findings import WARNING, Finding, Look


def check(look: Look) -> list[Finding]:
    return findings(CONF.files())


def warn_at_start() -> None:
    """Print the findings on standard error, from a child process because the check imports most of nova0."""
    if any(config_file.parse(file).settings for file in CONF.files()):
        subprocess.run([sys.executable, "-P", "-m", __name__, *CONF.files()], stdin=subprocess.DEVNULL, check=False)


def findings(files: list[str]) -> list[Finding]:
    """Return a warning for each unknown option and each ambiguous value. No warning contains a value."""
    given = [setting for file in files for setting in config_file.parse(file).settings]
    if not given:
        return []
    not_installed = {part for line in settings.declare_all() for part in line.partition(":")[0].split(".")}
    known = options.accepted_names(deprecated=True) | {("DEFAULT", name) for name in config.DEPRECATED}
    found = []
    for one in given:
        if (one.section, one.name) not in known and one.section not in not_installed:
            text = f"{one.place}: the unknown option {one.name} in [{one.section}] is ignored"
            found.append(Finding("configuration", WARNING, text, _suggestion(one)))
        elif one.is_ambiguous:
            text = f"{one.place}: the whole line belongs to the value of {one.name}"
            remedy = "start comments and other options on an unindented line, or put the value in quotes"
            found.append(Finding("configuration", WARNING, text, remedy))
    return found


def _suggestion(setting: config_file.Setting) -> str:
    known = options.accepted_names(deprecated=False)
    name = near.nearest(setting.name, {name for _, name in known})
    sections = sorted(section for section, other in known if other == name)
    if not sections:
        return "`nova0 config sample` lists all options"
    return f"did you mean {name} in [{near.nearest(setting.section, sections) or sections[0]}]?"


if __name__ == "__main__":
    for finding in findings(sys.argv[1:]):
        warn_user(f"{finding.found}; {finding.remedy}")
