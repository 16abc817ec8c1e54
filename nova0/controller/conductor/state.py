"""The typed view of an operation's stored JSON."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

import msgspec


class State(msgspec.Struct, dict=True):
    """The base of the struct in which an operation declares what it stores.

    Assigning to a field writes its key to the underlying data immediately, and `del` removes the key. Undeclared keys
    are preserved, and a field that was never assigned has no key. Lists, sets and dictionaries may also be changed in
    place, but a field that is itself a struct must be replaced.
    """

    @classmethod
    def of(cls, data: dict[str, Any]) -> Self:
        """Return a state that writes to `data`. Raise msgspec.ValidationError if `data` does not match the fields."""
        state = msgspec.convert(data, cls)
        vars(state)["data"] = data
        return state

    def flush(self) -> None:
        """Write the containers, which may have been changed in place, to the underlying data."""
        data = vars(self)["data"]
        for key, value in zip(self.__struct_encode_fields__, msgspec.structs.astuple(self), strict=True):
            if type(value) in (list, set, dict) and (value or key in data):
                data[key] = msgspec.to_builtins(value)

    def _key(self, name: str) -> str:
        return self.__struct_encode_fields__[self.__struct_fields__.index(name)]

    def __delattr__(self, name: str) -> None:
        data, key = vars(self)["data"], self._key(name)
        if key in data:
            del data[key]
            super().__setattr__(name, getattr(self.of(data), name))

    if not TYPE_CHECKING:  # Otherwise, mypy would accept assignments to undeclared fields.

        def __setattr__(self, name: str, value: Any) -> None:
            super().__setattr__(name, value)
            if (data := vars(self).get("data")) is not None:
                data[self._key(name)] = msgspec.to_builtins(value)
