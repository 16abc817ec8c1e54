"""A lab has no default route, and its firewall drops mDNS."""

BEFORE = "the token led to 127.0.0.1, and a dropped mDNS packet made `up` fail"
NEEDS = ("root", "nft")


def attack(world):
    answer = world.shell(r"""
        ip link add lan type veth peer name wire; ip link set lan up; ip link set wire up
        ip address add 192.0.2.1/24 dev lan
        nft 'table inet f { chain out { type filter hook output priority 0; udp dport 5353 drop; }; }'
        up && nova0 agents
    """)
    return "192.0.2.1" in answer and "127.0.0.1" not in answer, answer
