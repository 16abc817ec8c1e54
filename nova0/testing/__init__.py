"""A cloud for the tests of a client: `with nova0.testing.EphemeralCloud() as cloud: ...` (docs/how-to/testing.md).

The cloud is a process of its own. Here only the standard library is imported, and nothing is patched.
"""

from nova0.testing.cloud import CloudError, EphemeralCloud

__all__ = ["CloudError", "EphemeralCloud"]
