"""The node model that the `redfish` and `ironic` drivers share (decision 56)."""
