"""A cloud whose state is a mount point is purged; its user has a clouds.yaml entry of the same name."""

BEFORE = "the user's entry was lost, our ssh keys stayed, and it ended with Device or resource busy"
NEEDS = ("root",)


def attack(world):
    answer = world.shell(r"""
        mkdir -p state .config/openstack; mount -t tmpfs state state
        echo 'clouds: {nova0: {auth: {auth_url: "https://lab.example/v3"}}}' >.config/openstack/clouds.yaml
        up; nova0 launch >/dev/null 2>&1; nova0 destroy --purge --yes >/dev/null 2>&1
        echo "status $?, $(find state .ssh -type f 2>/dev/null | wc -l) files left,"; cat .config/openstack/clouds.yaml
    """)
    return answer.startswith("status 0, 0 files") and "lab.example" in answer and "8774" not in answer, answer
