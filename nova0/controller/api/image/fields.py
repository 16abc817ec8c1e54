"""The former location of `nova0.controller.image.fields`."""

from nova0.controller.image.fields import CHECKS, READ_ONLY, check_protected, set_field

__all__ = ["CHECKS", "READ_ONLY", "check_protected", "set_field"]
