"""The driver `lvm`, which stores volumes in a thin pool."""
