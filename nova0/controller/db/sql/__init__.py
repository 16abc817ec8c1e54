"""SQL that is the same on both databases: the connection of a closure, pages, join tables."""
