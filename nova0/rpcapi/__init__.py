"""One signature-only class per agent: what can be asked of it, with which time-out, who may call, who may answer.

Controller and hosts import these; nothing here does anything.
"""

from nova0.rpcapi.registry import surfaces

__all__ = ["surfaces"]
