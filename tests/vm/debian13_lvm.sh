#!/bin/sh
# A KVM guest uses a volume in a thin pool. test_lvm.py runs this script at each boot of an emulated machine.
set -eu
. tests/vm/debian13_common.sh
in_guest() { nova0 ssh demo "$1"; }
written() { grep -hc '^wrote' /var/lib/nova0/instances/*/console.log || true; }
writes_continue() {
    wanted=$(($(written) + 2))
    timeout 600 sh -c 'until [ "$(grep -hc ^wrote /var/lib/nova0/instances/*/console.log)" -ge $0 ]; do sleep 1; done' $wanted
}
# has_all_writes DEVICE: the guest finds each number that it has logged in the sector with that number.
has_all_writes() {
    count=$(cat /var/count)
    retry in_guest "[ -b $1 ]"
    [ "$(in_guest "dd if=$1 bs=512 skip=1 count=$count iflag=direct 2> /dev/null" | tr -d ' ')" = "$(seq "$count")" ]
}

if [ "$NOVA0_FRESH_BOOT" = 1 ]; then
    allow_a_slow_machine
    truncate --size 5G /var/thin
    vgcreate lab "$(losetup --find --show /var/thin)"
    lvcreate --type thin-pool --size 4G --name nova0 lab
    lvcreate --virtualsize 1G --thinpool lab/nova0 --name foreign
    echo 'volume_backends = file:file, thin:lvm:lab/nova0' >> /etc/nova0/nova0.conf
    scripts/demo
    nova0 enable
    openstack --os-cloud nova0-admin volume type create lvm --property volume_backend_name=thin

    step "a volume moves into the pool with its snapshot"
    openstack --os-cloud nova0-admin volume service set --disable fresh@thin cinder-volume
    nova0 volume create data 1
    nova0 volume snapshot data empty
    openstack --os-cloud nova0-admin volume service set --enable fresh@thin cinder-volume
    nova0 volume migrate data fresh@thin
    nova0 volume attach data demo
    retry in_guest "[ -b /dev/vdb ]"

    step "the guest writes through an extension, a snapshot and 100 kills"
    in_guest 'n=0; while n=$((n + 1)); [ ! -e /tmp/stop ] && printf "%-511s\n" $n |
        dd of=/dev/vdb bs=512 seek=$n oflag=direct conv=fsync; do echo wrote $n > /dev/ttyS0; done > /dev/null 2>&1 < /dev/null &'
    writes_continue
    nova0 volume extend data 2
    retry in_guest "grep -x 4194304 /sys/block/vdb/size"
    nova0 volume snapshot data early
    for number in $(seq 100); do
        case $number in
            30|60) kill -KILL "$(cat /var/lib/nova0/run/host.lock)" ;;
            *5) pkill -KILL -f nova0.host.volumes.relay.main ;;
            *) pkill -KILL -f '^qemu-storage-daemon.*host_device' ;;
        esac
        writes_continue
    done
    in_guest "touch /tmp/stop"
    written | tee /var/count
    has_all_writes /dev/vdb
    exit 75
fi

step "the pool appears only after nova0 has started"
retry sh -c "nova0 status | grep 'pool thin'"
losetup --find /var/thin
retry sh -c "! nova0 status | grep 'pool thin'"
retry openstack --os-cloud nova0 server reboot --hard --wait demo
has_all_writes /dev/vdb

step "a clone is backed up, restored and moved out of the pool"
nova0 volume create clone --volume data
nova0 volume backup clone monday
nova0 volume create restored 2 --type lvm
nova0 volume restore monday --over restored --yes
nova0 volume attach restored demo
has_all_writes /dev/vdc
nova0 volume migrate clone fresh@file
nova0 volume attach clone demo
has_all_writes /dev/vdd

step "destroying the cloud removes only its own logical volumes"
nova0 destroy --yes --force --purge
[ "$(lvs --noheadings --options lv_name lab | xargs)" = "foreign nova0" ]
