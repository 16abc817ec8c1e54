"""A class: users and projects that are made from a list, and end together. docs/how-to/teaching.md."""
