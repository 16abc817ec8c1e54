"""The relay is the connector that replays unflushed writes after a reconnect. See DESIGN.md in the parent package.

Except for `process`, these modules run in the relay's own process and import only the standard library.
"""
