"""Measures the memory that [conductor] use_local saves on a machine that is both controller and host."""

from __future__ import annotations

import os
from statistics import median

from cloud import cloud
from reports import measured, save_report

ROUNDS, BOOTS = 3, 20


def memory_mib(use_local: bool) -> float:
    os.environ["NOVA0_CONDUCTOR__USE_LOCAL"] = str(use_local).lower()
    with cloud("--fake") as made:
        made.crowd(BOOTS)
        return sum({made.pid(name): made.pss_mib(name) for name in ("controller", "host")}.values())


def main() -> None:
    rounds = [(memory_mib(False), memory_mib(True)) for _ in range(ROUNDS)]
    separate, together = (median(column) for column in zip(*rounds, strict=True))
    text = (
        f"{measured()}: after {BOOTS} boots, the controller and its host use {together:.0f} MiB (PSS) "
        f"with `use_local`, and {separate:.0f} MiB without it."
    )
    print(text)
    save_report("use_local", text)


if __name__ == "__main__":
    main()
