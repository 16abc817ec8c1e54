"""The driver `file`: qcow2 files in a folder, served over NBD in TLS."""
