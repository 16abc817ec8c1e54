"""The vmware driver: one agent runs the servers of one vSphere cluster. docs/how-to/vmware.md describes its use."""
