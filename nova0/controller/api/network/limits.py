"""Exports the quota functions under the path that plug-in resources import."""

from nova0.controller.network.quotas import check, defaults, of_project, used

__all__ = ["check", "defaults", "of_project", "used"]
