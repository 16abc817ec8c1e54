"""The `redfish` driver: it deploys and wipes machines with a ramdisk that boots from virtual media."""
