#!/bin/sh
# Runs tar on a container's disk: tar.sh DISK MOUNT_POINT FIRST_ID ARCHIVE --extract|--create [OPTION...]. The caller
# provides a new mount namespace. tar runs in a user namespace with the container's IDs, and sees only the disk and
# the host's programs, so an archive cannot reach anything else.
set -eu
disk=$1 jail=$2 first_id=$3 archive=$4 mode=$5
shift 4
if [ "$mode" = --extract ]; then exec <"$archive"; else exec >"$archive"; fi
mkdir -p "$jail"
mount -t tmpfs -o mode=755 jail "$jail"
mkdir -m 755 "$jail/disk"
mount -t ext4 -o loop,nodev,nosuid,noinit_itable "$disk" "$jail/disk"
cd "$jail"
for directory in usr bin lib lib64; do
    if [ -L /$directory ]; then
        cp -P /$directory .
    elif [ -d /$directory ]; then
        mkdir $directory
        mount --bind -o ro /$directory $directory
    fi
done
if [ "$mode" = --extract ]; then rmdir disk/lost+found; fi # Its owner is outside the container's IDs.

# If LXC finds newuidmap, it requires an entry in /etc/subuid even for root.
setpriv --pdeathsig KILL env PATH=/usr/sbin:/sbin "$(command -v lxc-usernsexec)" -m "b:0:$first_id:65536" -- \
    "$(command -v setpriv)" --pdeathsig KILL "$(command -v chroot)" . /usr/bin/env PATH=/usr/bin:/bin \
    tar --file=- --directory=/disk --numeric-owner --acls --xattrs --xattrs-include=security.capability \
    --xattrs-include='user.*' --anchored --exclude='./dev/*' --exclude='dev/*' --warning=none "$@"
umount disk
