"""`nova0 up` is given a host name with a slash, then ports that are none."""

BEFORE = "the name spoiled the state for good; the ports ended in an OverflowError or a wait without end"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        up --host a/b; up --port 70000; up --port 0; test -e state || echo "nothing was written"
    """)
    return "a/b" in answer and answer.count("--port") >= 2 and answer.endswith("nothing was written"), answer
