"""Gives guests access to the directories and devices of their host. See decision 59."""
