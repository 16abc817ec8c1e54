"""A machine gets another host name between two starts; its state path is relative."""

BEFORE = "`up` refused: empty the folder and join again; with a relative path the supervisor ended at once"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        export NOVA0_STATE_PATH=state
        hostname first; up; nova0 down >/dev/null 2>&1; hostname second; up && grep second up.log
    """)
    return "first" in answer and "second" in answer and "join again" not in answer, answer
