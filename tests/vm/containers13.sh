#!/bin/sh
# The steps of the container test in test_debian13.py, on cgroup v2 and under AppArmor. The images are in /srv.
set -eu
step() { printf '\n== %s (%s s after boot)\n' "$1" "$(cut -d. -f1 /proc/uptime)"; }
inside() { nova0 exec box -- sh -c "$1"; }
report() {
    grep -hv -e '^  ' -e 'loop was blocked' /var/lib/nova0/log/*.log | tail -n 30
    tail -n 40 /var/lib/nova0/lxc/*/errors.log /var/lib/nova0/lxc/*/console.log
}
trap '[ $? = 0 ] || report' EXIT

step "a container with limits"
mkdir -p /etc/nova0
printf '[DEFAULT]\nstart_timeout_s = 900\nwatchdog_s = 300\n' > /etc/nova0/nova0.conf
nova0 up --daemon --driver lxc
nova0 image add /srv/tiny.tar --name tiny-container
nova0 launch tiny box --container --cpus 1 --memory 64M --disk 1G
cgroup=$(echo /sys/fs/cgroup/lxc.payload.*)
init=$(head -n 1 "$cgroup/cgroup.procs")
grep -q enforce "/proc/$init/attr/current"
grep -q 'Seccomp:.2' "/proc/$init/status"
[ "$(stat -c %u "/proc/$init")" -gt 65535 ]

step "memory"
[ "$(inside 'dd if=/dev/zero of=/dev/null bs=100M count=1 2>/dev/null; echo $?')" = 137 ]
grep -x 'oom_kill 1' "$cgroup/memory.events"

step "the container cannot raise its limits, or reach the host"
inside 'mount -t cgroup2 none /mnt && ! echo max >/mnt/memory.max && ! echo max >/mnt/cpu.max && ! echo max >/mnt/pids.max'
inside '! mknod /tmp/disk b 254 0 && [ ! -e /var/lib/nova0 ] && [ "$(ls /proc | grep -c "^[0-9]")" -lt 20 ]'
grep -x 67108864 "$cgroup/memory.max"

step "CPU"
used() { sed -n 's/^usage_usec //p' "$cgroup/cpu.stat"; }
inside 'for n in 1 2 3; do setsid yes >/dev/null 2>&1 & done'
before=$(used) began=$(date +%s%N)
sleep 10 # This is the period of the measurement.
percent=$((($(used) - before) * 100000 / ($(date +%s%N) - began)))
echo "three busy processes use $percent% of a CPU"
[ $percent -le 110 ]
grep '^nr_throttled [1-9]' "$cgroup/cpu.stat"
grep -x 512 "$cgroup/pids.max"
nova0 rm box
[ ! -e "$cgroup" ]
[ -z "$(losetup --list)" ]

step "Debian with systemd and cloud-init"
nova0 image add /srv/debian.tar --name debian-container --user debian
printf '#cloud-config\nruncmd:\n- touch /var/tmp/configured\n' > /tmp/user-data
nova0 launch debian box --container --cpus 2 --user-data /tmp/user-data --wait --timeout 1500
inside 'systemctl is-system-running --wait || ! systemctl --failed'
inside '[ -e /var/tmp/configured ] && [ "$(cloud-id)" = openstack ]'
nova0 destroy --force --purge --yes
