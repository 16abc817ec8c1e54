#!/bin/sh
# The steps of test_debian13.py. `scripts/fresh --vm` runs this script at each boot; exit code 75 asks for a reboot.
set -eu
route=$1 firewall=$2
. tests/vm/debian13_common.sh
in_guest() { nova0 ssh demo "$1"; }

if [ "$NOVA0_FRESH_BOOT" = 1 ]; then
    allow_a_slow_machine
    if [ $firewall = ufw ]; then ufw --force enable; fi
    step "a KVM guest under AppArmor"
    if [ $route = demo ]; then
        if [ $firewall = ufw ]; then nova0 doctor --fix --yes; fi
        scripts/demo
        nova0 enable
    else
        nova0 up --daemon
        if [ $firewall = ufw ]; then nova0 doctor --fix --yes; fi
        nova0 launch tiny demo
    fi
    retry in_guest "echo kept > /root/data; sync"
    virsh dumpxml instance-00000001 | grep "<domain type='kvm'"
    virsh dominfo instance-00000001 | grep 'Security label:.*(enforcing)'

    step "a volume, a snapshot and the console"
    nova0 volume create data 1
    nova0 volume attach data demo
    retry in_guest "[ -b /dev/vdb ] && echo on-volume | dd of=/dev/vdb conv=fsync"
    nova0 volume extend data 2
    retry in_guest "grep -x 4194304 /sys/block/vdb/size"
    nova0 snapshot demo copy
    nova0 screenshot demo /tmp/screen.png
    nova0 log demo | grep login:
    if [ $route = demo ]; then exit 75; fi

    step "an upgrade of the package"
    qemu=$(cat /run/libvirt/qemu/instance-00000001.pid)
    dpkg -i /srv/nova0_*.deb
    systemctl is-active nova0
    retry in_guest true
    [ "$(cat /run/libvirt/qemu/instance-00000001.pid)" = "$qemu" ]
    exit 75
fi

step "after a reboot"
# A guest inside an emulated machine boots only while little else runs, so these wait without starting Python.
timeout 1200 sh -c 'until [ -e /run/libvirt/qemu/instance-00000001.pid ]; do sleep 10; done'
grep -h KVM /var/lib/nova0/log/*.log || true
virsh dumpxml instance-00000001 | grep "<domain type='kvm'"
timeout 1200 sh -c 'until [ "$(cat /var/lib/nova0/instances/*/console.log | grep -c "ready:")" = 2 ]; do sleep 10; done'
retry in_guest "grep kept /root/data && head -n 1 /dev/vdb | grep on-volume"
if [ $route = demo ]; then exit 0; fi

step "a removal of the package"
dpkg --purge nova0
[ ! -e /usr/lib/nova0 ]
[ -s /var/lib/nova0/store.sqlite ]
virsh domstate instance-00000001 | grep running
