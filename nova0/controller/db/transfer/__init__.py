"""Copies and compares whole databases."""
