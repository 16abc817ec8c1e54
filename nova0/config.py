"""Options: declared where they are used, read from one file, shown by `nova0 config show` with their origin.

A module declares its options with `declare(group, [...])` at import; a process calls `load` once.
Files, later ones winning: /etc/nova0/nova0.conf, $XDG_CONFIG_HOME/nova0/nova0.conf (non-root).
--config-file replaces both. Environment: NOVA0_<GROUP>__<OPTION> (group DEFAULT left out).
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from oslo_config import cfg, types
from oslo_config.sources import _environment

from nova0 import config_file
from nova0.deprecation import warn_user
from nova0.system.paths import absolute, config_files, state_home

CONF = config_file.Options()

RENAMED = {  # options by their names in earlier versions, which are refused -> what they are called now
    "disown_most": "max_unassigned_removals",
}
ALIASES = {"network_carrier": "network_driver"}  # Deprecated names that still set the option on the right.
DEPRECATED = {  # Deprecated options, each with the advice that its warning gives.
    **{old: f"use {new} instead" for old, new in ALIASES.items()},
    "metadata_port": "remove it, because the metadata service cannot conflict with a port of the host",
}
# The former name of each (group, option). It still sets the option, and `nova0 config show` lists both names.
FORMER_NAMES = {("mesh", "join_port"): "door_port", ("api", "web_ui"): "page"}
_warned: set[tuple[str, str]] = set()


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
            help="Directory for all nova0 state on this machine.",
        ),
        cfg.StrOpt("host", help="Name of this machine in the cluster. Default: the short host name."),
        cfg.StrOpt(
            "my_ip",
            help="IP address at which other machines reach this one. Default: the address of the default route's "
            "interface, or else any non-loopback address.",
        ),
        cfg.FloatOpt(
            "start_timeout_s",
            default=90.0,
            min=1,
            help="Seconds that `nova0 up` and `nova0 join` wait until this machine's processes are ready.",
        ),
        cfg.StrOpt("log_level", default="INFO", help="DEBUG, INFO, WARNING or ERROR."),
        cfg.StrOpt(
            "log_file",
            help="Log to this file instead of standard error. Each process started by `nova0 up` logs to "
            "STATE_PATH/log/NAME.log.",
        ),
        cfg.IntOpt("max_logfile_size_mb", default=20, min=1, help="Size in MiB at which a log file is rotated."),
        cfg.IntOpt("max_logfile_count", default=4, min=1, help="Number of rotated log files to keep."),
        cfg.StrOpt(
            "compute_driver",
            default="auto",
            help="Virt driver: auto (libvirt), a name from docs/reference/drivers.md, a plugin's name, or "
            "package.module:Class. Separate several drivers with commas, as in libvirt,lxc.",
        ),
        cfg.StrOpt(
            "image_mirror",
            help="Mirror URL (such as http://mirror.lan) that nova0 uses instead of each distribution's "
            "site. The mirror must serve the same images and checksum files under the same paths.",
        ),
        cfg.BoolOpt("confirm_rm", default=False, help="Make `nova0 rm SERVER` ask for confirmation on a terminal."),
    ]
)
declare(
    [
        cfg.BoolOpt(
            "enabled",
            default=True,
            deprecated_opts=[cfg.DeprecatedOpt("vnc_enabled", group="DEFAULT")],
            help="Enable VNC consoles. If false on the controller, it refuses VNC console requests. If false on a "
            "host, new guests there have no VNC console.",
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

    def get(self, group_name: str | None, option_name: str, opt: cfg.Opt) -> Any:
        """Return the option's value and location, from the variable of its deprecated name if only that is set."""
        if former := FORMER_NAMES.get((group_name or "DEFAULT", opt.dest)):
            option_name = opt.dest if self.get_name(group_name, opt.dest) in os.environ else former
        elif self.get_name(group_name, option_name) not in os.environ and group_name in (None, "DEFAULT"):
            option_name = next((old for old, new in ALIASES.items() if new == option_name), option_name)
        value, location = super().get(group_name, option_name, opt)
        # oslo.config would read each character as one value of a repeatable option.
        return [value] if opt.multi and isinstance(value, str) else value, location


def _check_deprecated() -> None:
    """Warn once about each deprecated option that is set.

    Raises cfg.Error if one file, or the environment, gives an option different values under its two names.
    """
    variables = {name: _Environment.get_name(None, name) for name in (*DEPRECATED, *ALIASES.values())}
    sources = {"the environment": {name: os.environ[key] for name, key in variables.items() if key in os.environ}}
    for file in CONF.files():
        sections = config_file.parse(file).sections
        sources[file] = {name: values[-1] for name, values in sections.get("DEFAULT", {}).items()}
    for source, values in sources.items():
        for old in sorted(DEPRECATED.keys() & values.keys()):
            new = ALIASES.get(old, old)
            if values.get(new, values[old]) != values[old]:
                raise cfg.ConfigFileValueError(f"{source} sets {old} and {new} to different values: remove {old}")
            if (source, old) not in _warned:
                _warned.add((source, old))
                warn_user(f"{source} sets the deprecated option {old}; {DEPRECATED[old]}")


def _refuse_renamed(files: list[str]) -> None:
    """An option under a name of an earlier version would be ignored without a word. Raises cfg.Error with the new
    name."""
    found = {name: "the environment" for name in RENAMED if _Environment.get_name(None, name) in os.environ}
    for file in files:
        sections = config_file.parse(file).sections
        found |= {name: file for name in sections.get("DEFAULT", {}) if name in RENAMED}
    if found:
        renamed = (
            f"{where} sets {name}, which was renamed to {RENAMED[name]}" for name, where in sorted(found.items())
        )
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
    _check_deprecated()
    for name, value in (overrides or {}).items():
        if value is not None:
            group, _, option = name.rpartition(".")
            CONF.set_override(option, value, group=group or None)
    return CONF
