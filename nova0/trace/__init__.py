"""Request tracing across processes."""

from nova0.moved_modules import forward_names

forward_names(__name__, "propagation")
