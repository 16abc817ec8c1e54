"""Screens and serial consoles of this host's guests, for viewers elsewhere."""
