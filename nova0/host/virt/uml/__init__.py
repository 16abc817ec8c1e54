"""The driver for User-Mode Linux."""
