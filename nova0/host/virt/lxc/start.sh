#!/bin/sh
# Runs a container until it stops: start.sh DISK LXC_PATH [RESTART_POLICY COMMAND...]. The monitor calls this script in
# the container's directory, in a new mount namespace. Only an OCI container has a command.
set -eu
lxcpath=$2 name=${PWD##*/}
# A user's pause and the agent's lock on the directory hold back the start. The agent recognizes a wait by its `sleep`.
while [ ! -e stopping ] && { { [ -e paused ] && [ ! -s paused ]; } || ! flock --nonblock --shared . true; }; do
    sleep 0.2
done
if [ -e stopping ]; then exit 0; fi
mkdir -p "$lxcpath"
mount -t tmpfs -o mode=755 lxc "$lxcpath"
mkdir "$lxcpath/$name" "$lxcpath/rootfs"
# The file has the command for either layout. It is empty or missing if an earlier release has started the container.
if [ -s overlay ]; then
    eval "$(cat overlay)" '"$lxcpath/rootfs"'
else
    mount -t ext4 -o loop,nodev,discard,noinit_itable "$1" "$lxcpath/rootfs"
fi

policy=${3-} began=$(date +%s)
shift 2
if [ -n "$policy" ]; then
    shift
    set -- -- "$@"
fi
set -- --logfile "$PWD/lxc.log" --logpriority INFO "$@" # LXC reports the exit status only there.
if [ -e hook ]; then set -- -s 'lxc.hook.start-host=/bin/sh "${LXC_CONFIG_FILE%/*}/hook"' "$@"; fi
if [ -e stop-hook ]; then set -- -s 'lxc.hook.stop=/bin/sh "${LXC_CONFIG_FILE%/*}/stop-hook"' "$@"; fi
network= number=0
while read -r link _ mac mtu; do
    # A missing interface was attached to the running container and has gone with it. The agent attaches it again.
    ip link show dev "$link" >/dev/null 2>&1 || continue
    for setting in type=phys "link=$link" "name=eth$number" "hwaddr=$mac" "mtu=$mtu" flags=up; do
        network="$network -s lxc.net.$number.$setting"
    done
    number=$((number + 1))
done <ports

rm -f reboot lxc.log oom-kills
status=0
# If LXC finds newuidmap, it requires an entry in /etc/subuid even for root. PATH hides the program, except where
# the sbin directories are links to bin. There, a mount in this private namespace hides it.
for program in /usr/sbin/newuidmap /usr/sbin/newgidmap /sbin/newuidmap /sbin/newgidmap; do
    if [ -x $program ]; then mount --bind /dev/null $program; fi
done
launcher= config=config
if [ -s launcher ]; then launcher="sh launcher" config=config-directories; fi # It mounts the shared directories.
setpriv --pdeathsig KILL $launcher env PATH=/usr/sbin:/sbin "$(command -v lxc-start)" \
    --foreground --lxcpath "$lxcpath" --name "$name" --rcfile "$PWD/$config" \
    ${network:--s lxc.net.0.type=empty} "$@" || status=$?
ran_s=$(($(date +%s) - began)) again=
failure=$(sed -n 's/.*Child <[0-9]*> \(ended on .*\)/\1/p; s/.* - \(Failed to exec .*\)/\1/p' lxc.log | head -n 1)
# The kernel ends the first process with SIGINT when the container powers itself off.
case $failure in "ended on signal"*"(2)") failure= ;; esac
if [ $status != 0 ]; then failure="did not start${failure:+: $failure}"; fi
if [ -e started ] && { [ "$policy" = always ] || { [ "$policy" = on-failure ] && [ -n "$failure" ]; }; }; then again=1; fi
if [ ! -e reboot ] && [ ! -e stopping ]; then # exits.py reads this record.
    restarts=$(cut -d ' ' -f 1 exits 2>/dev/null) || true
    { echo "$((${restarts:-0} + ${again:-0})) $ran_s $failure" >exits.new && mv exits.new exits; } || true
fi
# LXC does not report this cause. find is used because it does not follow the guest's symbolic links.
if [ $status != 0 ] && [ -z "$policy$(find "$lxcpath/rootfs" -maxdepth 3 -path '*bin/init')" ]; then
    echo "the root file system has no /sbin/init"
fi
umount "$lxcpath/rootfs"
for lock in volume-*.lock; do # Each is held until its volume has all data.
    if [ -e "$lock" ]; then flock "$lock" true; fi
done
# LXC cannot remove its own cgroups while the helpers of volumes are in them. Those need a moment to exit.
patience=50
while IFS=: read -r _ controllers path; do
    top=/sys/fs/cgroup/${controllers#name=}
    for cgroup in "$top$path/lxc.monitor.$name"* "$top/lxc.monitor.$name"* "${top}unified$path/lxc.monitor.$name"*; do
        while [ -d "$cgroup" ] && ! rmdir "$cgroup" 2>/dev/null && [ $patience -gt 0 ]; do
            sleep 0.1
            patience=$((patience - 1))
        done
    done
done </proc/self/cgroup
if [ -e reboot ]; then exit 75; fi
if [ -z "$policy" ] || [ ! -e started ]; then exit $status; fi

printf 'nova0: the program %s\r\n' "${failure:-exited with status 0}"
if [ -z "$again" ]; then exit 0; fi
# The delay doubles up to about a minute, until the program has run for ten seconds.
tenths=$(cat delay 2>/dev/null) || true
if [ -z "$tenths" ] || [ $ran_s -ge 10 ]; then tenths=1; fi
echo $((tenths < 512 ? tenths * 2 : 512)) >delay || true
while [ $tenths -gt 0 ] && [ ! -e stopping ]; do
    sleep 0.1
    tenths=$((tenths - 1))
done
exit 75
