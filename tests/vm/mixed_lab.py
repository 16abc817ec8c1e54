"""A lab whose hosts run virtual machines, containers and User-Mode Linux, for tests and benchmarks."""

import json

from tests.vm.test_three_hosts import Lab

# `ip netns exec` mounts a new /sys, which hides the cgroups that containers need.
_KEEP_CGROUPS = (
    'mount --rbind /sys/fs/cgroup /mnt && exec ip netns exec "$0" '
    """sh -c 'mount --rbind /mnt /sys/fs/cgroup && exec "$@"' sh "$@" """
)


class MixedLab(Lab):
    def __init__(self, switch, cache, image, hosts=2, drivers="libvirt,lxc,uml"):
        super().__init__(switch, cache, image, hosts)
        self.options["NOVA0_COMPUTE_DRIVER"] = drivers

    def enter(self, host):
        return ["unshare", "--mount", "sh", "-c", _KEEP_CGROUPS, host.namespace]

    def do(self, *words):
        """Run a command on the controller, and return its output."""
        return self.nova0("lab1", *map(str, words), timeout_s=330)

    def launch(self, image, name, *options):
        """Return the address of a new server, once it is ready."""
        return json.loads(self.do("launch", image, name, *options, "--json"))["addresses"][0]

    def shell(self, server, script, check=True):
        return self.nova0("lab1", "exec", server, "--", "sh", "-c", script, check=check, timeout_s=120).strip()
