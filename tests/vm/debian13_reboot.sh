#!/bin/sh
# A container with a volume and a virtual machine write while the machine reboots in order, and while it loses power.
# `scripts/fresh --vm` runs this script at each boot. It starts Python as rarely as possible, because that is slow here.
set -eu
. tests/vm/debian13_common.sh
state=/var/lib/nova0 boot=$NOVA0_FRESH_BOOT

console() { if [ "$1" = box ]; then echo $state/lxc/*/console.log; else echo $state/instances/*/console.log; fi; }
has_booted() { [ "$(grep -asc ready: "$(console "$1")")" = "$boot" ]; }
await_boot() { retry has_booted "$1" || retry has_booted "$1" || retry has_booted "$1"; }
acknowledged() { sed -n 's/.*wrote \([0-9]*\)\..*/\1/p' "$(console "$1")" | tail -n 1 | grep . || echo 0; }
has_written() { [ "$(acknowledged "$1")" -ge "$2" ]; }
keep_writing() { for guest in box vm; do retry has_written $guest $(($(acknowledged $guest) + 3)); done; }
guest_processes() { cat $state/lxc/*/monitor.lock /run/libvirt/qemu/instance-*.pid; }

# visit GUEST DIRECTORY: copy the guest's data to /tmp/GUEST, and start its writer, which appends a number to a file,
# syncs the file, and then prints the number on the console. The guest's last write at a shutdown is not synced.
visit() {
    nova0 ssh "$1" "cd $2; touch numbers stopped; sed 's/^/stopped /' stopped; cat numbers; n=\$(wc -l < numbers)
        mkdir /dev/writing || exit 0
        echo '::shutdown:/bin/sh -c \"echo $boot > $2/stopped\"' >> /etc/inittab; kill -HUP 1; sync
        while n=\$((n + 1)); echo \$n >> numbers && sync numbers; do echo wrote \$n.; sleep 1; done \
            < /dev/null > /dev/console 2>&1 &" > "/tmp/$1"
}

if [ "$boot" = 1 ]; then
    allow_a_slow_machine
    printf '#!/bin/sh\nexec /usr/bin/ssh -o ConnectTimeout=300 "$@"\n' > /usr/local/bin/ssh
    chmod +x /usr/local/bin/ssh
    step "a cloud that is started from a session, with the unit of release 0.3.0"
    # At a shutdown, systemd kills all processes of a scope, such as a login session.
    systemd-run --quiet --scope nova0 up --daemon --driver libvirt,lxc
    nova0 enable
    sed -i 's/ remote-fs.target//' /etc/systemd/system/nova0.service
    systemctl daemon-reload
    nova0 image add /srv/tiny.tar --name tiny-container
    nova0 volume create data 1
    nova0 launch tiny-container box --volume data:/data --no-wait
    await_boot box
    nova0 launch tiny vm --no-wait
fi

step "both guests run"
for guest in box vm; do
    await_boot $guest
    if [ "$boot" != 3 ]; then acknowledged $guest > /srv/acknowledged-$guest; fi
done
sync
retry visit box /data
retry visit vm /root
for guest in box vm; do
    stored=$(grep -av stopped /tmp/$guest | awk '$0 != NR { exit } { n = NR } END { print n + 0 }')
    echo "$guest: $(cat /srv/acknowledged-$guest) writes were acknowledged, and $stored are stored"
    [ "$stored" -ge "$(cat /srv/acknowledged-$guest)" ]
done
case $boot in 2|4) grep -x "stopped $((boot - 1))" /tmp/box ;; esac
keep_writing

case $boot in
1)
    step "an orderly reboot"
    exit 75
    ;;
2)
    step "a power failure"
    for guest in box vm; do acknowledged $guest > /srv/acknowledged-$guest; done
    sync /srv/acknowledged-*
    exit 76
    ;;
3)
    step "a restart of the unit and nova0 down keep the guests running, and a reboot still stops them in order"
    before=$(guest_processes)
    systemctl restart nova0
    retry test -e $state/run/host.json
    nova0 down
    keep_writing
    [ "$(guest_processes)" = "$before" ]
    exit 75
    ;;
esac
