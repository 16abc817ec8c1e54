"""After a crash the supervisor's process id belongs to another program."""

BEFORE = "`up` started nothing, and `down` killed the other program"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        up; for process in up controller host; do kill -9 $(cat state/run/$process.lock); done
        (exec -a "supervise other" sleep 600) & flock state/run/up.lock printf %s $! >state/run/up.lock
        up && nova0 launch >/dev/null 2>&1 && nova0 down >/dev/null 2>&1 && kill -0 $! && echo "it ran, the other lives"
    """)
    return answer == "it ran, the other lives", answer
