# The job that the deploy ramdisk runs. The agent prepends action, min_disks and, for a deploy, image_bytes,
# image_sha256 and config_sha256, or for a wipe, ignored_controllers. The function load_drivers and nova0_url come from
# init.sh.
set -o pipefail
CONFIG_SECTORS=131072 # The config drive's partition has 64 MiB.

send() {
  until timeout 30 wget -q -O /dev/null --post-data "$*" "$nova0_url/message" 2>/dev/null; do sleep 2; done
}

step() {
  echo "nova0: $*"
  : >/tmp/errors
  send "step $*"
}

fail() {
  send "failed $* $(grep -v 'records \(in\|out\)' /tmp/errors | tail -n 2 | tr '\n' ' ')"
  exit 1
}

# Print "SECTORS NAME" for each disk, smallest first.
list_disks() {
  for path in /sys/block/sd* /sys/block/nvme* /sys/block/vd* /sys/block/mmcblk? /sys/block/mmcblk??; do
    if [ -b "/dev/${path##*/}" ] && [ "$(cat "$path/size")" != 0 ]; then echo "$(cat "$path/size") ${path##*/}"; fi
  done | sort -n
}

# Disks appear asynchronously, so wait until there are enough and the list has stopped changing.
find_disks() {
  step "finding the disks"
  disks=
  for _ in $(seq 20); do
    load_drivers
    before=$disks disks=$(list_disks)
    count=$(echo "$disks" | grep -c .)
    if [ "$disks" = "$before" ] && [ "$count" -ge "$min_disks" ]; then return; fi
    sleep 3
  done
  fail "found $count disks, but expected $min_disks"
}

# Print the storage controllers that have no driver, because their disks are missing from list_disks.
list_unsupported_controllers() {
  for path in /sys/bus/pci/devices/*; do
    id=$(cut -c3- "$path/vendor"):$(cut -c3- "$path/device")
    case " $ignored_controllers " in *" $id "*) continue ;; esac
    case $(cat "$path/class") in
      0x0102*) ;; # This is a floppy controller.
      0x01* | 0x0805*) # These classes are mass storage and SD or eMMC.
        for device in "$path" "$path"/virtio*; do
          if [ -d "$device" ] && [ ! -e "$device/driver" ]; then echo "${path##*/} ($id)"; fi
        done ;;
    esac
  done
}

# Download a file to a disk at an offset in sectors, and compare its checksum.
write() {
  rm -f /tmp/copy
  mkfifo /tmp/copy
  sha256sum </tmp/copy >/tmp/sum &
  wget -q -O - "$nova0_url/$1" | tee /tmp/copy |
    dd of="/dev/$disk" bs=1M seek=$(($2 * 512)) iflag=fullblock oflag=seek_bytes conv=notrunc,fsync ||
    fail "cannot write to $disk:"
  wait $!
  grep -q "^$3 " /tmp/sum || fail "the download is damaged"
}

deploy() {
  step "choosing the disk"
  needed=$((image_bytes / 512 + CONFIG_SECTORS + 4096))
  set -- $(echo "$disks" | awk -v needed=$needed '$1 >= needed')
  [ $# != 0 ] || fail "no disk has the $((needed / 2048)) MiB that the image and the config drive need"
  sectors=$1 disk=$2
  [ "$(cat "/sys/block/$disk/queue/logical_block_size")" = 512 ] || fail "$disk does not have 512-byte sectors"

  step "writing the image"
  write image 0 "$image_sha256"

  step "writing the config drive"
  if sfdisk --dump "/dev/$disk" | grep '^label: gpt' >/dev/null; then
    sfdisk --quiet --relocate gpt-bak-std "/dev/$disk" || fail "cannot move the backup GPT:"
  elif [ "$sectors" -gt 4294967295 ]; then
    sectors=4294967295 # An MBR cannot address more.
  fi
  # The partition is at the end of the disk, so that the root partition can grow.
  start=$(((sectors - CONFIG_SECTORS) / 2048 * 2048 - 2048))
  echo "$start,$CONFIG_SECTORS" | sfdisk --quiet --append --no-reread --no-tell-kernel "/dev/$disk" ||
    fail "cannot add a partition:"
  write config "$start" "$config_sha256"
}

wipe() {
  step "erasing the disks"
  set -- $disks
  writers=
  while [ $# != 0 ]; do
    dd if=/dev/zero of="/dev/$2" bs=4M count=$(($1 * 512)) iflag=count_bytes conv=notrunc,fsync &
    writers="$writers $!:$2"
    shift 2
  done
  failed=
  for writer in $writers; do wait "${writer%:*}" || failed="$failed ${writer#*:}"; done
  [ -z "$failed" ] || fail "cannot erase$failed:"

  step "checking the storage controllers"
  unsupported=$(list_unsupported_controllers)
  [ -z "$unsupported" ] ||
    fail "the ramdisk has no driver for" $unsupported", so disks may not be erased: run 'nova0 node build' again"
  [ "$(list_disks)" = "$disks" ] || fail "a disk has appeared or disappeared during the wipe"
}

while sleep 10; do send alive; done &
exec 2>>/tmp/errors
find_disks
case $action in
  deploy) deploy ;;
  wipe) wipe ;;
  *) fail "unknown action" ;;
esac
sync
send "done $count"
