#!/bin/sh
# An orderly reboot sends no alert, and the usage of both kinds of guest is measured under systemd and AppArmor.
# `scripts/fresh --vm` runs this script at each boot. Nothing listens at the destination, so all messages stay queued.
set -eu
. tests/vm/debian13_common.sh
state=/var/lib/nova0 boot=$NOVA0_FRESH_BOOT

has_booted() { [ "$(cat $state/$1/*/console.log | grep -ac ready:)" = "$boot" ]; }
await_boot() { retry has_booted "$1" || retry has_booted "$1" || retry has_booted "$1"; }
queued() {
    python3 -S - <<'PYTHON'
import json, sqlite3
for (value,) in sqlite3.connect("/var/lib/nova0/store.sqlite").execute("SELECT value FROM fact WHERE name = 'alert_deliveries'"):
    for delivery in json.loads(value).values():
        for message in delivery.get("queue", ()):
            print(json.dumps(message))
PYTHON
}
has_queued() { queued | grep "$1"; }
is_measured() { nova0 metrics --servers > /tmp/series && [ "$(grep -c "^nova0_server_$1{.* [0-9.]*[1-9]" /tmp/series)" = 2 ]; }

if [ "$boot" = 1 ]; then
    allow_a_slow_machine
    printf '#!/bin/sh\nexec /usr/bin/ssh -o ConnectTimeout=300 "$@"\n' > /usr/local/bin/ssh
    chmod +x /usr/local/bin/ssh
    step "a cloud with a destination, a container and a virtual machine"
    nova0 up --daemon --driver libvirt,lxc
    nova0 enable
    nova0 image add /srv/tiny.tar --name tiny-container
    nova0 volume create data 1
    nova0 launch tiny-container box --volume data:/data --no-wait
    await_boot lxc
    nova0 launch tiny vm --no-wait
    await_boot instances
    nova0 alert add http://127.0.0.1:9/
    step "an orderly reboot"
    exit 75
fi

step "both guests run again"
await_boot lxc
await_boot instances
step "cgroup v2 and the guest agent give the usage"
for name in cpu_seconds_total memory_used_bytes network_transmit_bytes_total filesystem_used_bytes; do
    retry is_measured $name
done
grep ^nova0_server_ /tmp/series
step "the first message is about a full volume"
retry nova0 ssh box 'fallocate -l 900M /data/large'
retry has_queued 'nearly full'
queued
[ "$(queued | head -n 1 | grep -o '"what"' | wc -l)" = 1 ]
queued | head -n 1 | grep -q 'nearly full'
step "a container is copied while it runs"
nova0 ssh box 'rm /data/large; echo saved > /root/file'
nova0 snapshot create box one
nova0 ssh box 'echo later > /root/file'
nova0 snapshot restore box one --yes
[ "$(retry nova0 ssh box cat /root/file)" = saved ]
grep 'of its disk were copied' $state/log/host.log
[ "$(grep -c 'its whole disk was copied' $state/log/host.log)" = 0 ]
