"""Prints the facts of a test cloud that is already running, for `pytest --nova0-url`. The arguments are FOLDER URL."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.ephemeral import facts
from nova0.cli.failure import Failure
from nova0.testing import credentials


def attach(folder: Path, url: str) -> dict[str, Any]:
    """Sign in and return the facts. Raise Failure, before anything is changed, if the cloud is not a test cloud."""
    entries = facts.entries(url, {user: os.environ[name] for user, name in credentials.PASSWORDS.items()})
    demo, admin = Cloud(entries["nova0"]), Cloud(entries["nova0-admin"])
    admin.sign_in()
    admin.get("nova0", "/testing/faults")
    demo.sign_in()
    return facts.describe(folder, url, demo, admin)


if __name__ == "__main__":
    try:
        print(json.dumps(attach(Path(sys.argv[1]), sys.argv[2])))
    except Failure as error:
        print(json.dumps({"error": str(error)}))
