# The first process of the tiny and the Debian image sources these functions, which implement instant servers.
# It calls them before it starts init, so a template has no keys, no machine ID and no services.

# Succeed if the host boots this guest as a template.
is_template() {
  { read -r sku </sys/class/dmi/id/product_sku; } 2>/dev/null && [ "$sku" = nova0-template ]
}

# Let the host save this guest, and return in each clone after its reseed.
# The variable `settings` then holds the words of `early_settings` in the host's handshake.py.
become_clone() {
  port=
  until [ -e "$port" ]; do
    for path in /sys/class/virtio-ports/*; do
      { read -r name <"$path/name"; } 2>/dev/null && [ "$name" = org.nova0.instant ] && port=/dev/${path##*/}
    done
  done
  # A NIC reads its MAC address and its MTU when the driver binds to it, so each clone does that itself.
  nics=
  for path in /sys/bus/pci/drivers/virtio-pci/*:*; do
    read -r class <"$path/class"
    [ "$class" = 0x020000 ] && nics="$nics ${path##*/}" && echo "${path##*/}" >/sys/bus/pci/drivers/virtio-pci/unbind
  done
  head -c 1 /dev/random >/dev/null # The kernel refuses to reseed a generator that is not initialized.
  sync
  exec 3<>"$port"
  echo waiting >&3

  if read -r nonce seed now settings <&3 && [ "${#seed}" = 64 ] && echo "$seed" >/dev/urandom &&
    /usr/lib/nova0/reseed </dev/urandom && date -s "@$now" >/dev/null; then
    echo "reseeded $nonce" >&3
  else
    echo failed >&3
    while :; do sleep 60; done # The host destroys this clone.
  fi
  exec 3>&-
  unset seed
  for nic in $nics; do echo "$nic" >/sys/bus/pci/drivers/virtio-pci/bind; done
}

# Write a new random machine ID to the file $1.
new_machine_id() {
  IFS=- read -r a b c d e </proc/sys/kernel/random/uuid
  echo "$a$b$c$d$e" >"$1"
}
