"""What the families of nft tell each other of a bridged frame, by its mark. It is cleared before the frame leaves.

The bridge family knows ports and no connections; the inet family, which the bridge calls in between, the reverse.
"""

_OURS = 0x6E300000
ANY = f"meta mark & 0xffff0000 == {_OURS:#x}"
UNTRACKED = f"{_OURS + 1:#x}"  # The frame goes from one port without port security to another.
REPLY = f"{_OURS + 2:#x}"  # it goes towards who began its connection
RELATED = f"{_OURS + 3:#x}"  # an ICMP error about a connection
INVALID = f"{_OURS + 4:#x}"
QUESTION = f"{_OURS + 5:#x}"  # ARP or a neighbour solicitation that its sender's host has judged
LIKELY_REPLY = f"{_OURS + 6:#x}"  # Conntrack missed the start of this TCP connection, and the ports suggest a reply.
