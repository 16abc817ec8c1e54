#!/bin/sh
# Runs tar on a container's disk: tar.sh MOUNT FILTER MOUNT_POINT FIRST_ID INPUT OUTPUT MODE [ARGUMENT...]. MOUNT and
# FILTER are shell commands: one mounts the disk on a directory, and the other runs tar_filter.py. The caller provides a
# new mount namespace. tar runs in a user namespace with the container's IDs, and sees only the disk and the host's
# programs, so an archive cannot reach anything else. These are the modes:
#   --extract DIRECTORY   unpacks an archive, and prints the used blocks and inodes after the filter's notes
#   --layers DIRECTORY    does the same with an OCI archive
#   --create DIRECTORY    writes an archive
#   --read FILE...        prints the files, and a null byte after each
#   --mount               only mounts the disk
set -eu
mount=$1 filter=$2 jail=$3 first_id=$4 mode=$7 path=${8-}
exec <"$5" >"$6"
mkdir -p "$jail"
mount -t tmpfs -o mode=755 jail "$jail"
mkdir -m 755 "$jail/disk"
eval "$mount" '"$jail/disk"'
cd "$jail"
for directory in usr bin lib lib64; do
    if [ -L /$directory ]; then
        cp -P /$directory .
    elif [ -d /$directory ]; then
        mkdir $directory
        mount --bind -o ro /$directory $directory
    fi
done

confined() {
    # If LXC finds newuidmap, it requires an entry in /etc/subuid even for root.
    setpriv --pdeathsig KILL env PATH=/usr/sbin:/sbin "$(command -v lxc-usernsexec)" -m "b:0:$first_id:65536" -- \
        "$(command -v setpriv)" --pdeathsig KILL "$(command -v unshare)" --root=. ${namespaces-} \
        /usr/bin/env PATH=/usr/local/bin:/usr/bin:/bin "$@"
}
archive() {
    confined tar --file=- --directory="/disk/$path" --numeric-owner --acls --xattrs \
        --xattrs-include=security.capability --xattrs-include='user.*' --anchored --exclude='./dev/*' \
        --exclude='dev/*' --warning=none "$@"
}
case $mode in
    --read)
        shift 7
        confined sh -c 'for file; do [ ! -f "/disk$file" ] || head -c 1048576 "/disk$file" | tr -d "\0"
            printf "\0"; done' sh "$@" ;;
    --create) archive --create --sparse . ;;
    --extract)
        rmdir disk/lost+found # Its owner is outside the container's IDs.
        install -d -m 755 -o "$first_id" -g "$first_id" "disk/$path"
        mkfifo -m 600 filtered
        exec 3<&0
        eval "exec $filter" '"$first_id" "$jail/filtered"' <&3 &
        archive --extract --same-owner --same-permissions <filtered >&2
        wait $! ;;
    --layers)
        # umoci runs in a user namespace only if /proc shows that.
        mkdir proc
        namespaces="--net --pid --kill-child --mount-proc"
        confined mkdir /disk/image
        confined tar --extract --file=- --directory=/disk/image --no-same-owner >&2
        eval "$filter" '"$first_id" "$jail/disk/image"'
        confined umoci --log=error raw unpack --image /disk/image:latest "/disk/$path" >&2
        confined rm -r /disk/image ;;
esac
case $mode in --extract|--layers) sync -f disk; stat -f -c '%S %b %f %c %d' disk ;; esac
umount disk
