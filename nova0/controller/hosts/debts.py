"""The former name of `deferred_calls`."""

from nova0.controller.hosts.deferred_calls import of_server

__all__ = ["of_server"]
