"""The entry points of the network service. See ../DESIGN.md for their conventions."""
