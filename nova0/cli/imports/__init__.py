"""Resumable imports of files, libvirt domains, and the images and servers of other clouds. See DESIGN.md."""
