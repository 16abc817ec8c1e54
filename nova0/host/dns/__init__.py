"""Serves DNS zones with Knot, and lets guests resolve them."""
