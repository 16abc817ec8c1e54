#!/bin/sh
# Follows the README, and the guides for Heat and containers, in a stand-in of `scripts/fresh`.
set -eux
export DEBIAN_FRONTEND=noninteractive
export NOVA0_IMAGE_MIRROR=http://127.0.0.1:9 # The demo must not fall back to a downloaded image.
$(command -v sudo || true) env NOVA0_IMAGE_MIRROR=$NOVA0_IMAGE_MIRROR scripts/demo
nova0 launch tiny another
test "$(nova0 ssh another hostname)" = another

apt-get install -qqy --no-install-recommends bubblewrap python3-venv lxc apparmor mmdebstrap e2fsprogs mount > /dev/null
nova0 addon enable heat
nova0 down
if [ ! -e /sys/fs/cgroup/cgroup.controllers ] && [ "$(lxc-start --version | cut -d. -f1)" -ge 7 ]; then
    NOVA0_COMPUTE_DRIVER=lxc nova0 doctor | grep 'need cgroup v2'
    # No container can start here, but the download of the keyring can be tested.
    if grep -qx ID=ubuntu /etc/os-release; then nova0 image build debian --container --output /srv; fi
    exit
fi
nova0 up --daemon --driver libvirt,lxc
nova0 launch debian web --container --memory 1G --disk 10G
nova0 exec web cat /etc/os-release | grep -x ID=debian
