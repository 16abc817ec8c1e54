"""The driver `iscsi`, whose volumes are existing LUNs of a NAS."""
