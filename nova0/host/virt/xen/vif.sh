#!/bin/sh
# nova0 installs this Xen hotplug script. It connects a guest's vif, which it names n0eID, to n0cID, the free end of the
# port's veth pair. The other end is already on the network's bridge, behind the port's firewall rules.
# Xen calls the script with `online` or `offline`. nova0 calls it with `connect n0eID` after it has replaced the pair.
set -eu
PATH=/usr/sbin:/usr/bin:/sbin:/bin
name=${2:-}
[ "$1" = connect ] || name=$(xenstore-read "$XENBUS_PATH/vifname")
peer=n0c${name#n0e}

redirect() {
    echo "qdisc replace dev $1 clsact"
    echo "filter del dev $1 ingress"
    echo "filter add dev $1 ingress protocol all u32 match u32 0 0 action mirred egress redirect dev $2"
}

case $1 in
    offline) ip link set dev "$peer" down || true; exit ;;
    online) ip link set dev "$vif" name "$name" ;;
esac
read -r mtu < "/sys/class/net/$peer/mtu"
# Both devices are down until the redirects exist, so that the host's own IP stack receives no frame.
printf 'link set dev %s down addrgenmode none\n' "$name" "$peer" | ip -batch -
{ redirect "$name" "$peer"; redirect "$peer" "$name"; } | tc -batch -
printf "link set dev %s mtu $mtu up\n" "$peer" "$name" | ip -batch -
[ "$1" = connect ] || xenstore-write "$XENBUS_PATH/hotplug-status" connected
