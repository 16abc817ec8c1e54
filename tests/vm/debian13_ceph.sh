#!/bin/sh
# The third host of test_debian13_ceph.py. `scripts/fresh --vm` runs this script at each boot.
# The arguments are the address and the port from which it receives its exit code.
set -eu
. tests/vm/debian13_common.sh

# stops_before FIRST SECOND: verify that at the last shutdown, one unit had stopped before the other began to stop.
stops_before() {
    first=$(grep -n "Stopped $1" /tmp/shutdown | tail -n 1 | cut -d: -f1)
    second=$(grep -n -m 1 -E "(Stopping|Stopped target) $2" /tmp/shutdown | cut -d: -f1)
    [ "$first" -lt "$second" ]
}

case $NOVA0_FRESH_BOOT in
1)
    allow_a_slow_machine
    printf 'host = lab0\ncompute_driver = libvirt\n' >> /etc/nova0/nova0.conf
    nova0 join --daemon --token-file /srv/token
    nova0 enable
    nova0 down
    systemctl start nova0
    ;;
2)
    step "the units that stop guests ended before Ceph, and Ceph before the network"
    journalctl --no-pager -b -1 -o short-monotonic _PID=1 | sed -n '/Stopped target graphical/,$p' > /tmp/shutdown
    grep -E 'nova0|libvirt-guests|network.target' /tmp/shutdown
    for unit in nova0.service nova0-shutdown libvirt-guests.service; do stops_before $unit 'nova0-ceph-.*-osd'; done
    stops_before 'nova0-ceph-.*-osd' 'nova0-ceph-.*-delay'
    stops_before 'nova0-ceph-.*-delay' 'nova0-ceph-.*-mon'
    stops_before 'nova0-ceph-.*-mon' network.target
    if grep 'nova0.*timed out' /tmp/shutdown; then exit 1; fi
    ;;
esac
step "boot $NOVA0_FRESH_BOOT is complete"
ending=$(bash -c 'cat < "/dev/tcp/$0/$1"' "$1" "$2")
[ "$(systemctl list-units --no-legend --state=active 'nova0-ceph-*' | wc -l)" = 4 ]
exit "${ending:-1}"
