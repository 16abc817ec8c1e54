"""Recognizes the variables and command arguments that look like secrets, so that they are not displayed by accident."""

from __future__ import annotations

import re

MASK = "********"
_NAME = re.compile(
    r"pass(?!ive|through)|secret|token|credential|salt|pepper|cookie|private|webhook|claim"
    r"|(?:keys?|auth|pwd?|psk|pin|dsn|jwt|hash)(?![a-z])",
    re.IGNORECASE,
)
_USER_AND_PASSWORD = re.compile(r"://[^\s/@]*+@|://[^\s/:@]*+:[^\s:]*@")
_LABEL = re.compile(r"(?<![\w.-])(?:([\w.-]++)[\"']?[=:]|(-[\w.-]++)\s)", re.ASCII)  # It finds token= and --password.


def is_secret(name: str, value: str) -> bool:
    """Return whether the name suggests a secret, or the value contains a URL with credentials or a labelled secret."""
    if _NAME.search(name) or _USER_AND_PASSWORD.search(value):
        return bool(value)
    return any(_NAME.search(label[1] or label[2]) for label in _LABEL.finditer(value))


def masked_command(words: list[str]) -> list[str]:
    """Return a command in which MASK replaces each argument that looks secret. The names of options remain."""
    masked = []
    for before, word in zip(["", *words], words, strict=False):
        if re.fullmatch(r"-[\w.-]+", before, re.ASCII) and _NAME.search(before) and not word.startswith("--"):
            masked.append(MASK)
        elif is_secret("", word):
            option = re.match(r"-[\w.-]+=", word, re.ASCII)
            masked.append((option[0] if option else "") + MASK)
        else:
            masked.append(word)
    return masked
