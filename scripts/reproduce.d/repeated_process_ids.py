"""A container with a cloud in it is killed and started again, so that process ids repeat."""

BEFORE = "every start but the first failed: nothing answers"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        export -f up
        for run in 1 2; do unshare --pid --fork --mount-proc --kill-child bash -c 'up && echo started'; done
    """)
    return answer.split() == ["started"] * 2, answer
