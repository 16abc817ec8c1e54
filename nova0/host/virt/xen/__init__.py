"""Runs paravirtualized Xen guests through libvirt. See decision 62."""
