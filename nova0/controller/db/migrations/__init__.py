"""The numbered schema migrations and the code that applies them."""

from nova0.moved_modules import forward_names

forward_names(__name__, "runner")
