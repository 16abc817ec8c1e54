"""Adds the sample service to every process that has this directory in PYTHONPATH, as if its files were in the tree."""

import importlib
from pathlib import Path

for name, directory in {"": "controller", ".api": "api", ".db.migrations": "migrations"}.items():
    importlib.import_module(f"nova0.controller{name}").__path__.append(str(Path(__file__).parent / directory))
