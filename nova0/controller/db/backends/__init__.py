"""The SQLite and PostgreSQL implementations of the store."""

from nova0.moved_modules import forward_names

forward_names(__name__, "factory")
