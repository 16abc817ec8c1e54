"""Adds the sample service to every process that has this directory in PYTHONPATH, as if its files were in the tree."""

import importlib
from pathlib import Path

DIRECTORIES = {
    "controller": "controller",
    "controller.db.migrations": "migrations",
    "rpcapi": "rpcapi",
    "host": "host",
    "cli.commands": "commands",
}
for name, directory in DIRECTORIES.items():
    importlib.import_module(f"nova0.{name}").__path__.append(str(Path(__file__).parent / directory))
