"""Emits Nova's versioned notifications. See docs/reference/api-extensions.md."""
