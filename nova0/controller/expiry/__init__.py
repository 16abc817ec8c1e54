"""Users, projects and servers that end at a time: docs/teaching.md."""
