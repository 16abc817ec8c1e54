"""Live migration by libvirt, peer to peer, with every connection of it carried by a stream of the mesh."""
