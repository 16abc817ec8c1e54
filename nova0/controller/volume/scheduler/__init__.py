"""Chooses the storage pool and the host of a volume."""

from nova0.moved_modules import forward_names

forward_names(__name__, "pool_selection")
