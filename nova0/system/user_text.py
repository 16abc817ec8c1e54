"""Reads the text files that users supply, in the encodings and with the line endings that their programs write."""

from __future__ import annotations

import codecs
import re
from dataclasses import dataclass
from pathlib import Path

MAX_BYTES = 16 << 20
_BOMS = (
    ((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE), "utf-32"),
    ((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE), "utf-16"),
    ((codecs.BOM_UTF8,), "utf-8"),
)
# Western European words have few non-ASCII letters. Other scripts, read as Windows-1252, have almost no others.
_NOT_WESTERN = re.compile(r"[^\0-\x7f]{4}|(?<![A-Za-z\x80-\uffff])[^\0-\x7f]{2,3}(?![A-Za-z\x80-\uffff])|\ufffd")


class TextError(ValueError):
    """A file cannot be read as text. The message gives the line and the cause, and the caller adds the file name."""


@dataclass(frozen=True)
class Text:
    """Decoded text with "\\n" line endings. `is_guessed` means that it was not Unicode and was read as Windows-1252."""

    content: str
    is_guessed: bool = False

    def is_garbled(self, part: str) -> bool:
        """Return whether this part of the text shows that Windows-1252 was the wrong guess."""
        return self.is_guessed and bool(_NOT_WESTERN.search(part))

    def checked(self, *, with_comments: bool = False) -> str:
        """Return the content. Raises TextError if a line is garbled, by default only outside comments."""
        for number, line in enumerate(self.content.split("\n") if self.is_guessed else (), start=1):
            if self.is_garbled(line if with_comments else re.split(r"(?:^|\s)[#;]", line)[0]):
                raise TextError(f"line {number}: the encoding is neither Unicode nor Windows-1252: save it as UTF-8")
        return self.content


def detect(raw: bytes) -> str | None:
    """Return the encoding that a byte order mark or the zero bytes of UTF-16 indicate, or None."""
    for marks, encoding in _BOMS:
        if raw.startswith(marks):
            return encoding
    zeros = tuple(byte == 0 for byte in raw[:4])
    return "utf-16-le" if zeros == (False, True) * 2 else "utf-16-be" if zeros == (True, False) * 2 else None


def decode(raw: bytes, encoding: str | None = None) -> Text:
    """Decode a file's contents. A byte order mark overrides `encoding`. Raises TextError."""
    encoding, is_guessed = detect(raw) or encoding, False
    try:
        content = raw.decode(encoding or "utf-8")
    except LookupError:
        raise TextError(f"{encoding} is not the name of a text encoding") from None
    except UnicodeDecodeError as error:
        if encoding:
            line = raw[: error.start].decode(encoding, "replace").count("\n") + 1
            raise TextError(f"line {line}: the text is not valid {encoding}: save it as UTF-8") from None
        content, is_guessed = raw.decode("cp1252", "replace"), True
    content = re.sub(r"\r{1,2}\n|\r", "\n", content).rstrip("\x1a\0")
    if "\0" in content:
        raise TextError("it contains binary data: save it as plain text")
    return Text(re.sub(r"(?m)^\ufeff+", "", content), is_guessed)  # Concatenated files have several marks.


def read(path: Path, encoding: str | None = None, max_bytes: int = MAX_BYTES) -> Text:
    """Read and decode a file. Raises OSError and TextError."""
    with path.open("rb") as file:
        raw = file.read(max_bytes + 1)
    if len(raw) > max_bytes:
        raise TextError(f"it is larger than the limit of {max_bytes // 1024} KiB")
    return decode(raw, encoding)
