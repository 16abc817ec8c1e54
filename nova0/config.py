"""Options: declared where they are used, read from one file, shown by `nova0 config show` with their origin.

A module declares its options with `declare(group, [...])` at import; a process calls `load` once.
Files, later ones winning: /etc/nova0/nova0.conf, $XDG_CONFIG_HOME/nova0/nova0.conf (non-root),
those given by --config-file. Environment: NOVA0_<GROUP>__<OPTION> (group DEFAULT left out).
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from oslo_config import cfg, types
from oslo_config.sources import _environment

from nova0.places import absolute, config_files, state_home

CONF = cfg.ConfigOpts()

RENAMED = {  # options by their names in earlier versions, which are refused -> what they are called now
    "disown_most": "max_unassigned_removals",
    "network_carrier": "network_driver",
}


def declare(options: Iterable[cfg.Opt], group: str = "DEFAULT") -> None:
    """Make options known; doing so twice with the same definition is fine."""
    CONF.register_opts(list(options), group=None if group == "DEFAULT" else group)


class Folder(types.String):
    """A folder: processes of nova0 work in others, so it is made absolute where it is given."""

    def __call__(self, value: Any) -> str:
        return absolute(super().__call__(value))


declare(
    [
        cfg.Opt(
            "state_path",
            type=Folder(),
            default=str(state_home()),
            help="Directory of everything nova0 keeps on this machine.",
        ),
        cfg.StrOpt("host", help="Name of this machine in the cluster. Default: its host name, short form."),
        cfg.StrOpt(
            "my_ip",
            help="Address other machines reach this one at. Default: that of the default route, else any "
            "that is not loopback.",
        ),
        cfg.StrOpt("log_level", default="INFO", help="DEBUG, INFO, WARNING or ERROR."),
        cfg.StrOpt(
            "log_file",
            help="Log to this file instead of standard error. Each process that `nova0 up` starts has its own: "
            "STATE_PATH/log/NAME.log.",
        ),
        cfg.IntOpt(
            "max_logfile_size_mb", default=20, min=1, help="A log file is turned over when it has this many MiB."
        ),
        cfg.IntOpt("max_logfile_count", default=4, min=1, help="So many older log files are kept beside it."),
        cfg.StrOpt(
            "compute_driver",
            default="auto",
            help="What makes guests: libvirt (auto), fake, a driver of another package, or package.module:Class.",
        ),
        cfg.StrOpt(
            "image_mirror",
            help="Where `nova0 image add debian` and the like fetch from, instead of each distribution's own site: an "
            "address (http://mirror.lan) with the same files under the same paths, checksums too.",
        ),
    ]
)
declare(
    [
        cfg.BoolOpt(
            "enabled",
            default=True,
            deprecated_opts=[cfg.DeprecatedOpt("vnc_enabled", group="DEFAULT")],
            help="Screens of servers. Off at the controller, it gives none out; at a host, new guests have none.",
        )
    ],
    group="vnc",
)


def value_of(name: str) -> Any:
    """Of a declared option, named GROUP.OPTION."""
    group, _, option = name.rpartition(".")
    return CONF[group][option] if group else CONF[option]


class _Environment(_environment.EnvironmentConfigurationSource):
    """oslo.config's environment source with our own prefix."""

    @staticmethod
    def get_name(group_name: str | None, option_name: str) -> str:
        group = "" if group_name in (None, "DEFAULT") else f"{group_name.upper()}__"
        return f"NOVA0_{group}{option_name.upper()}"


def _refuse_renamed(files: list[str]) -> None:
    """An option under a name of an earlier version would be ignored without a word. Raises cfg.Error with the new
    name."""
    found = {name: "the environment" for name in RENAMED if _Environment.get_name(None, name) in os.environ}
    for file in files:
        sections: dict[str, dict[str, list[str]]] = {}
        cfg.ConfigParser(file, sections).parse()
        found |= {name: file for name in sections.get("DEFAULT", {}) if name in RENAMED}
    if found:
        renamed = (f"{where} sets {name}, which is called {RENAMED[name]} now" for name, where in sorted(found.items()))
        raise cfg.ConfigFileValueError("; ".join(renamed))


def load(
    files: list[str] | None = None, overrides: dict[str, Any] | None = None, folders: list[str] | None = None
) -> cfg.ConfigOpts:
    """Read files (default: `config_files`) and environment. `overrides` are what the command line gave,
    keyed "option" or "group.option". `folders`: of more files (default: oslo.config's nova0.conf.d).
    Raises oslo_config.cfg.Error subclasses naming file and option."""
    files = config_files() if files is None else files
    CONF(args=[], project="nova0", default_config_files=files, default_config_dirs=folders)
    CONF._env_driver = _Environment()
    _refuse_renamed(files)
    for name, value in (overrides or {}).items():
        if value is not None:
            group, _, option = name.rpartition(".")
            CONF.set_override(option, value, group=group or None)
    return CONF
