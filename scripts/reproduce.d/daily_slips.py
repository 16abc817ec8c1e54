"""A name is launched twice, a pretended server is asked for ssh, and `rm` names one that is not there."""

BEFORE = "a twin was made without a warning, ssh hung for 20 s or printed JSON, and nothing was deleted"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        up; nova0 launch tiny a >/dev/null 2>&1
        timeout 60 nova0 ssh a; nova0 rm a missing; nova0 ps
        nova0 launch tiny b >/dev/null 2>&1; nova0 launch tiny b
    """)
    return all(words in answer for words in ("already", "simulated", "missing", "no servers")), answer
