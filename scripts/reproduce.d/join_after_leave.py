"""A machine leaves the cluster and joins again under its name."""

BEFORE = "refused: choose another name"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        two() { NOVA0_STATE_PATH=$PWD/two nova0 "$@" >two.log 2>&1 || { cat two.log; false; }; }
        joins() { nova0 token 2>/dev/null | awk 'END { print $NF }' | two join - --fake --daemon --host two; }
        up && joins && two leave --purge --yes && joins && echo "joined again"
    """)
    return answer == "joined again", answer
