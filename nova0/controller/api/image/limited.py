"""An obsolete context manager: `quota.images.OverLimit` is now an ApiError and needs no conversion."""

from contextlib import nullcontext

limited = nullcontext
