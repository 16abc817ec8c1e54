"""Recognizes the short names of distributions, without loading the code that downloads them."""

from __future__ import annotations

from nova0.cli.failure import Failure
from nova0.controller.image import distributions


def is_distribution(name: str) -> bool:
    """Return whether a name such as debian/12 refers to a distribution. Raise Failure for an unknown version."""
    try:
        return distributions.find(name) is not None
    except distributions.Unavailable as error:
        raise Failure(str(error)) from None
