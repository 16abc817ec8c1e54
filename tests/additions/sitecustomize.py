"""Puts the files of this folder beside nova0's own, in every process that has it in PYTHONPATH."""

import importlib
from pathlib import Path

HERE = Path(__file__).parent
for name, folder in {"nova0.controller.compute.operations": "operations", "nova0.cli.commands": "commands"}.items():
    importlib.import_module(name).__path__.append(str(HERE / folder))
