"""Checks a URL with Apprise, and sends one notification to it. This file runs as a program.

The input is the JSON list [URL, ARGUMENTS]. Without arguments, nothing is sent. A failure has exit status 1, and its
reason is on standard output.
"""

from __future__ import annotations

import errno
import json
import logging
import os
import re
import sys
from pathlib import Path
from typing import Any


def _refuse_private_files(event: str, arguments: tuple[Any, ...]) -> None:
    """Keep a URL's `template` or `keyfile` from naming the cloud's keys. Administrators need not be root here."""
    if event != "open" or isinstance(arguments[0], int):
        return
    path = Path(os.fsdecode(arguments[0])).resolve()
    if path.exists() and not any(path.is_relative_to(os.path.realpath(one)) for one in sys.path if one):
        is_public = path.stat().st_mode & 0o004 and all(one.stat().st_mode & 0o001 for one in path.parents)
        if not is_public or path.is_relative_to("/proc"):
            raise PermissionError(errno.EACCES, "a destination can use only files that every user may read")


class _Reasons(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        """Apprise logs the cause of a connection error only at the debug level."""
        text = record.getMessage()
        if record.levelno >= logging.WARNING:
            print(text)
        elif text.startswith("Socket Exception: "):
            cause = re.search(r"\[(?:Errno -?[0-9]{1,4}|SSL: [A-Z_]{1,80})\] ([A-Za-z ]{1,80})", text)
            print(f"({cause[1].strip() if cause else text.partition(': ')[2]})")


def main() -> int:
    import apprise

    url, notification = json.load(sys.stdin)
    logger = logging.getLogger("apprise")
    logger.setLevel(logging.DEBUG)
    logger.addHandler(_Reasons())
    sys.dont_write_bytecode = True
    sys.addaudithook(_refuse_private_files)
    service = apprise.Apprise.instantiate(url, asset=apprise.AppriseAsset(app_id="nova0", app_desc="nova0"))
    if service is None:
        return 1
    return 1 if notification and not apprise.Apprise(service).notify(body_format="text", **notification) else 0


if __name__ == "__main__":
    sys.exit(main())
