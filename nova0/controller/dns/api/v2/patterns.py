"""Matches the filters of DNS lists. SQL's LIKE is not used, because it costs the pattern's length times the data's."""

from __future__ import annotations

from nova0.controller.errors import BadRequest

MAX_WILDCARDS = 4
# str.find switches to its linear algorithm only in a text of 2,500 characters or more, and much longer than the term.
_PADDING_PER_CHARACTER = 25


class Pattern:
    """A filter that ignores case, and in which * and % match any text. Raises BadRequest."""

    def __init__(self, text: str) -> None:
        self.parts = text.lower().replace("%", "*").split("*")
        if "\0" in text or len(self.parts) > MAX_WILDCARDS + 1:
            raise BadRequest(f"A filter can have at most {MAX_WILDCARDS} wildcards, and no null character.")
        self._min_length = sum(map(len, self.parts))

    def matches(self, text: str) -> bool:
        """Compare a whole text, in time that is linear in its length."""
        text, first, last = text.lower(), self.parts[0], self.parts[-1]
        if len(self.parts) == 1:
            return text == first
        if len(text) < self._min_length or not (text.startswith(first) and text.endswith(last)):
            return False
        rest = text[len(first) : len(text) - len(last)]
        for part in self.parts[1:-1]:
            if (start := (rest + "\0" * (_PADDING_PER_CHARACTER * len(part))).find(part)) < 0:
                return False
            rest = rest[start + len(part) :]
        return True
