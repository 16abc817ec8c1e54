"""Keeps deprecated names working and warns about their use. docs/reference/compatibility.md lists the names."""

from __future__ import annotations

import functools
import os
import sys
import warnings
from collections.abc import Callable
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])


COMPAT_VARIABLE = "NOVA0_COMPAT"


def wants_release(release: str) -> bool:
    """Return whether NOVA0_COMPAT lists a release, such as "0.1". Raise ValueError for an unknown value."""
    value = os.environ.get(COMPAT_VARIABLE, "")
    listed = set(value.replace(",", " ").split())
    if listed - {"0.1", "0.2", "0.3"}:
        raise ValueError(
            f"{COMPAT_VARIABLE}={value!r} is not supported: set it to 0.1, 0.2, 0.3 or a list of these, or unset it"
        )
    return release in listed


def wants_release_0_1() -> bool:
    return wants_release("0.1")


class DeprecatedNameWarning(FutureWarning):
    """A program used a deprecated Python name. Unlike a DeprecationWarning, Python shows it by default."""


def warn_user(message: str) -> None:
    """Print a warning about a deprecated command, flag or option on standard error."""
    print(f"nova0: warning: {message}", file=sys.stderr)


def warn(name: str, replacement: str) -> None:
    """Issue a DeprecatedNameWarning that is attributed to the code which called the deprecated function."""
    warnings.warn(f"{name} is deprecated; use {replacement} instead", DeprecatedNameWarning, stacklevel=3)


def renamed_arguments(**new_names: str) -> Callable[[F], F]:
    """Let a function accept deprecated keywords, which are given as `old="new"`.

    A call that passes an argument under both names raises TypeError.
    """

    def decorate(function: F) -> F:
        @functools.wraps(function)
        def wrapper(*args: Any, **kwargs: Any) -> Any:
            for old in new_names.keys() & kwargs.keys():
                new = new_names[old]
                if new in kwargs:
                    raise TypeError(f"{function.__qualname__}() got both {new!r} and its deprecated name {old!r}")
                warn(f"The argument {old} of {function.__qualname__}()", new)
                kwargs[new] = kwargs.pop(old)
            return function(*args, **kwargs)

        wrapper.renamed_arguments = new_names  # type: ignore[attr-defined]
        return cast(F, wrapper)

    return decorate


class ModuleAliases:
    """A module-level `__getattr__` that resolves deprecated names, each to a "module:name" imported on first use."""

    def __init__(self, module: str, targets: dict[str, str]) -> None:
        self.module, self.targets = module, targets

    def __call__(self, name: str) -> Any:
        if name not in self.targets:
            raise AttributeError(f"module {self.module!r} has no attribute {name!r}")
        import pkgutil

        found = pkgutil.resolve_name(self.targets[name])
        warn(f"{self.module}.{name}", getattr(found, "_replacement", self.targets[name].replace(":", ".")))
        return found
