#!/bin/sh
# Runs a container until it stops: start.sh DISK LXC_PATH. The monitor calls this script in the container's
# directory, in a new mount namespace.
set -eu
lxcpath=$2 name=${PWD##*/}
mkdir -p "$lxcpath"
mount -t tmpfs -o mode=755 lxc "$lxcpath"
mkdir "$lxcpath/$name" "$lxcpath/rootfs"
# mount reuses the file's loop device if there is one, so the file system can never be mounted twice.
mount -t ext4 -o loop,nodev,discard,noinit_itable "$1" "$lxcpath/rootfs"

set --
number=0
while read -r link _ mac mtu; do
    # A missing interface was attached to the running container and has gone with it. The agent attaches it again.
    ip link show dev "$link" >/dev/null 2>&1 || continue
    for setting in type=phys "link=$link" "name=eth$number" "hwaddr=$mac" "mtu=$mtu" flags=up; do
        set -- "$@" -s "lxc.net.$number.$setting"
    done
    number=$((number + 1))
done <ports
if [ $number = 0 ]; then set -- -s lxc.net.0.type=empty; fi

rm -f reboot
status=0
# If LXC finds newuidmap, it requires an entry in /etc/subuid even for root. PATH hides the program, except where
# the sbin directories are links to bin. There, a mount in this private namespace hides it.
for program in /usr/sbin/newuidmap /usr/sbin/newgidmap /sbin/newuidmap /sbin/newgidmap; do
    if [ -x $program ]; then mount --bind /dev/null $program; fi
done
setpriv --pdeathsig KILL env PATH=/usr/sbin:/sbin "$(command -v lxc-start)" \
    --foreground --lxcpath "$lxcpath" --name "$name" --rcfile "$PWD/config" "$@" || status=$?
# LXC does not report this cause. find is used because it does not follow the guest's symbolic links.
if [ $status != 0 ] && [ -z "$(find "$lxcpath/rootfs" -maxdepth 3 -path '*bin/init')" ]; then
    echo "the root file system has no /sbin/init"
fi
umount "$lxcpath/rootfs"
if [ -e reboot ]; then exit 75; fi
exit $status
