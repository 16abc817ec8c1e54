"""The driver for unprivileged system containers."""
