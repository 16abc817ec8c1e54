"""The network objects that the controller sends to hosts."""

from nova0.moved_modules import forward_names

forward_names(__name__, "topology")
