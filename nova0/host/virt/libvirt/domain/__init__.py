"""What is done with one libvirt domain. Functions that take a domain or a connection run on a real thread."""
