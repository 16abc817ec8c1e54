"""Commands write to an output that is closed, that nobody reads, or that takes only ASCII."""

BEFORE = "AttributeError, BrokenPipeError, UnicodeEncodeError"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        nova0 up --fake --daemon >/dev/null 2>&- && nova0 launch tiny café >/dev/null 2>&1
        nova0 ps | true; PYTHONIOENCODING=ascii nova0 ps
    """)
    return answer.startswith("NAME") and "caf" in answer, answer
