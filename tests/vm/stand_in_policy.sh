#!/bin/sh
# Starts Heat and User-Mode Linux under the profile bwrap-userns-restrict, in the machine of `scripts/fresh --vm`.
set -eux
python=/opt/nova0-demo/venv/bin/python
if [ "${1:-}" = prepare ]; then
    scripts/demo --fake --prepare
    apt-get install -qqy --no-install-recommends bubblewrap user-mode-linux uml-utilities e2fsprogs nftables conntrack \
        dnsmasq-base openssh-client > /dev/null
    nova0 image build tiny --uml --output /srv
    mkdir -p /srv/heat
    exec $python -I -c 'import pathlib; from nova0.controller.heat import installation as heat
heat.install(pathlib.Path("/srv/heat"))'
fi
bwrap --ro-bind / / cat /proc/self/attr/current | grep 'unpriv_bwrap (enforce)'

# A user without user namespaces learns the remedy before the download.
try_as_user() {
    setpriv --reuid=nobody --regid=nogroup --clear-groups $python -I -c \
        'from nova0.controller.heat import installation; print(installation._missing_sandbox() or "it works")'
}
try_as_user | grep 'it works'
limit=$(sysctl -n user.max_user_namespaces)
sysctl user.max_user_namespaces=0
try_as_user | grep 'raise the sysctl user.max_user_namespaces'
sysctl "user.max_user_namespaces=$limit"

. tests/vm/debian13_common.sh
allow_a_slow_machine
nova0 up --daemon --driver uml
mv /srv/heat/addons /var/lib/nova0/
nova0 addon enable heat
nova0 image add /srv/tiny.ext4 --uml --name tiny-uml
nova0 launch tiny-uml first --memory 128M --disk 1G
test "$(nova0 ssh first hostname)" = first
