"""Limits the templates that Heat reads."""

from __future__ import annotations

import re
from typing import Any

import yaml

MAX_DEPTH, MAX_EXPANDED_SIZE = 64, 2 << 20
NODE_SIZE = 16  # Each value counts as this many characters, in addition to its text.


def restrict() -> None:
    """Refuse the download of templates, and check each YAML document before Heat builds it."""
    from heat.common import urlfetch

    fetch, load = urlfetch.get, yaml.load

    def get(url: str, *args: Any, **kwargs: Any) -> Any:
        if not re.fullmatch(r"file:///etc/heat/templates/\w{1,64}\.yaml", url, re.ASCII):
            raise urlfetch.URLFetchError("This cloud does not download templates. Send the file with the request.")
        return fetch(url, *args, **kwargs)

    def checked_load(stream: Any, Loader: Any) -> Any:
        if isinstance(stream, str | bytes):
            check_size(stream, Loader)
        return load(stream, Loader)

    urlfetch.get, yaml.load = get, checked_load


def check_size(text: str | bytes, loader: Any) -> None:
    """Raise ValueError if a document is too deep, or too large with its aliases expanded. It may raise YAMLError."""
    size, sizes = 0, dict[str | None, int]()
    parents: list[tuple[str | None, int]] = []  # Each open collection has its anchor and the size before it.
    for event in yaml.parse(text, loader):
        if isinstance(event, yaml.AliasEvent):
            size += sizes.get(event.anchor, 0)
        elif isinstance(event, yaml.ScalarEvent):
            sizes[event.anchor] = NODE_SIZE + len(event.value)
            size += sizes[event.anchor]
        elif isinstance(event, yaml.CollectionStartEvent):
            parents.append((event.anchor, size))
            size, sizes[event.anchor] = size + NODE_SIZE, MAX_EXPANDED_SIZE  # An alias inside it would be infinite.
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = parents.pop()
            sizes[anchor] = size - before
        if len(parents) > MAX_DEPTH:
            raise ValueError(f"The YAML document exceeds the limit of {MAX_DEPTH} levels.")
        if size > MAX_EXPANDED_SIZE:
            raise ValueError(
                f"With its aliases expanded, the YAML document exceeds the limit of {MAX_EXPANDED_SIZE >> 20} MiB."
            )
