"""The condition keys that S3 requests supply. A policy that uses another key of S3 is refused."""

KEYS: frozenset[str] = frozenset()  # The names are in lowercase. One that ends in a slash is followed by a tag's key.
