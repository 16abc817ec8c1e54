"""Users, projects and servers that end at a time: docs/how-to/teaching.md."""
