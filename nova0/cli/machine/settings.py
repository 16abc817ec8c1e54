"""Options as a command needs them: files, environment, and what `nova0 up` stored for this machine."""

from __future__ import annotations

import argparse
import importlib
import os
import pkgutil
from pathlib import Path
from typing import Any


def load(args: argparse.Namespace, overrides: dict[str, Any] | None = None) -> Any:
    """Read the configuration for one command; returns nova0.config.CONF."""
    from oslo_config import cfg

    from nova0 import config
    from nova0.cli.failure import Failure

    try:
        return config.load([args.config_file] if args.config_file else None, overrides)
    except cfg.ConfigFilesNotFoundError as error:
        raise Failure(f"no configuration file {', '.join(error.config_files)}: check --config-file") from error
    except cfg.ConfigFileParseError as error:
        raise Failure(f"cannot read the configuration: {error}: correct that file") from error


def state_path(args: argparse.Namespace) -> Path:
    """Where this machine's nova0 keeps its state."""
    return Path(load(args).state_path)


def folder(args: argparse.Namespace) -> Path:
    """`state_path`, found without reading all options where nothing but the environment can say it."""
    from nova0.system import paths

    folder = os.environ.get("NOVA0_STATE_PATH")
    if folder is None and (args.config_file or paths.config_files()):
        return state_path(args)
    if args.config_file and not os.path.isfile(args.config_file):
        return state_path(args)  # which says so
    return Path(paths.absolute(folder or ""))


def confirms_rm(args: argparse.Namespace) -> bool:
    """Return the option confirm_rm. The slow configuration library is loaded only if something can set it."""
    from nova0.system import paths

    may_be_set = "NOVA0_CONFIRM_RM" in os.environ or args.config_file or paths.config_files()
    return bool(may_be_set and load(args).confirm_rm)


# Where options are declared that a controller or a host reads; so that all are listed wherever asked from.
_DECLARED_IN = ("nova0.controller", "nova0.host", "nova0.processes", "nova0.agents")


def declare_all() -> list[str]:
    """Import every module that declares options, those of other packages' drivers too. Returns the modules that could
    not be imported, with why."""
    from nova0.drivers import loader
    from nova0.host.virt.driver_loader import GROUP

    names = [point.module for point in loader.offered(GROUP)]
    for package_name in _DECLARED_IN:
        package = importlib.import_module(package_name)
        for found in pkgutil.walk_packages(package.__path__, f"{package_name}."):
            path = _source(found)
            if path is not None and "declare(" in path.read_text(errors="replace"):
                names.append(found.name)
    missing = []
    for name in dict.fromkeys(names):
        try:
            importlib.import_module(name)
        except ImportError as error:  # an extra that is not installed: its options can't matter here
            missing.append(f"{name}: {error}")
    return missing


def _source(found: pkgutil.ModuleInfo) -> Path | None:
    spec = found.module_finder.find_spec(found.name, None)  # type: ignore[call-arg]
    return Path(spec.origin) if spec and spec.origin and spec.origin.endswith(".py") else None
