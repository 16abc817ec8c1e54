"""The libvirt driver. Only this package may import libvirt-python, an optional extra (`nova0[libvirt]`)."""

from nova0.moved_modules import forward_names

forward_names(__name__, "library")
