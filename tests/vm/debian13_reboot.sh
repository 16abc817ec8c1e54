#!/bin/sh
# A container with a volume and a virtual machine write while the machine reboots in order, and while it loses power.
# `scripts/fresh --vm` runs this script at each boot.
set -eu
. tests/vm/debian13_common.sh
state=/var/lib/nova0

console() { if [ "$1" = box ]; then echo $state/lxc/*/console.log; else echo $state/instances/*/console.log; fi; }
file_of() { if [ "$1" = box ]; then echo /data/numbers; else echo /root/numbers; fi; }
acknowledged() { sed -n 's/.*wrote \([0-9]*\)\..*/\1/p' "$(console "$1")" | tail -n 1 | grep . || echo 0; }
has_written() { [ "$(acknowledged "$1")" -ge "$2" ]; }
keep_writing() { for guest in box vm; do retry has_written $guest $(($(acknowledged $guest) + 3)); done; }
guest_processes() { cat $state/lxc/*/monitor.lock /run/libvirt/qemu/instance-*.pid; }

# Each guest appends a number to a file, syncs the file, and then prints the number on its console.
start_writers() {
    sync
    for guest in box vm; do
        file=$(file_of $guest)
        nova0 ssh $guest "touch $file; n=\$(wc -l < $file)
            while n=\$((n + 1)); echo \$n >> $file && sync $file; do echo wrote \$n.; usleep 300000; done \
                < /dev/null > /dev/console 2>&1 &"
    done
    keep_writing
}

# check_data GUEST COUNT: verify that the guest's file begins with the numbers from 1 to COUNT.
check_data() {
    retry nova0 ssh "$1" true
    found=$(nova0 ssh "$1" "cat $(file_of "$1")" | awk '$0 != NR { exit } { n = NR } END { print n + 0 }')
    echo "$1: $2 writes were acknowledged, and $found are stored"
    [ "$2" -gt 0 ] && [ "$found" -ge "$2" ]
}

# The container's last write is not synced, so only an orderly stop and an unmount of the volume store it.
write_at_shutdown() {
    nova0 ssh box "echo '::shutdown:/bin/sh -c \"echo $NOVA0_FRESH_BOOT > /data/stopped\"' >> /etc/inittab; kill -HUP 1"
}

if [ "$NOVA0_FRESH_BOOT" = 1 ]; then
    allow_a_slow_machine
    step "an orderly reboot of a cloud that was started from a session, with the unit of release 0.3.0"
    # At a shutdown, systemd kills all processes of a scope, such as a login session.
    systemd-run --quiet --scope nova0 up --daemon --driver libvirt,lxc
    nova0 enable
    sed -i 's/ remote-fs.target//' /etc/systemd/system/nova0.service
    systemctl daemon-reload
    nova0 image add /srv/tiny.tar --name tiny-container
    nova0 volume create data 1
    nova0 launch tiny-container box --volume data:/data --timeout 900
    nova0 launch tiny vm --timeout 900
    write_at_shutdown
    start_writers
    exit 75
fi

step "both guests start without a command"
# A guest inside an emulated machine boots only while little else runs, so this waits without starting Python.
for guest in box vm; do
    timeout 1200 sh -c "until [ \$(grep -ac ready: $(console $guest)) = $NOVA0_FRESH_BOOT ]; do sleep 5; done"
done
if [ "$NOVA0_FRESH_BOOT" = 3 ]; then
    for guest in box vm; do check_data $guest "$(cat /srv/acknowledged-$guest)"; done
else
    for guest in box vm; do check_data $guest "$(acknowledged $guest)"; done
    [ "$(nova0 ssh box cat /data/stopped)" = $((NOVA0_FRESH_BOOT - 1)) ]
fi

case $NOVA0_FRESH_BOOT in
2)
    step "a power failure"
    start_writers
    for guest in box vm; do acknowledged $guest > /srv/acknowledged-$guest; done
    sync /srv/acknowledged-* /srv
    exit 76
    ;;
3)
    step "a restart of the unit and nova0 down keep the guests running, and a reboot still stops them in order"
    write_at_shutdown
    start_writers
    before=$(guest_processes)
    systemctl restart nova0
    retry nova0 ssh box true
    nova0 down
    keep_writing
    [ "$(guest_processes)" = "$before" ]
    exit 75
    ;;
esac
