#!/bin/sh
# Clones two Debian servers under KVM with AppArmor enforcing. test_debian13.py runs this in `scripts/fresh --vm`.
set -eu
. tests/vm/debian13_common.sh
allow_a_slow_machine
printf '[instant]\ntemplate_timeout = 900\n' >> /etc/nova0/nova0.conf

step "the cloud"
nova0 up --daemon > /dev/null
nova0 image add /srv/debian.qcow2 --user debian
openstack --os-cloud nova0 image set --property nova0_instant_protocol=1 debian
printf '#!/bin/sh\nhostname > /run/user-data-ran\n' > /tmp/user-data

for name in one two; do
    step "the clone $name"
    nova0 launch debian $name --instant --early-login --cpus 1 --memory 768M --disk 4G \
        --user-data /tmp/user-data --timeout 1800
    guest=$(virsh list --name --state-running)
    log=/var/lib/nova0/instances/$(virsh domuuid "$guest")/console.log
    grep -a "nova0: this server was cloned" "$log"
    grep -a "nova0: SSH is ready" "$log"
    virsh dumpxml "$guest" | grep "<domain type='kvm'"
    virsh dominfo "$guest" | grep 'Security label:.*(enforcing)'
    retry nova0 ssh $name "cut -d' ' -f2 /etc/hostname /etc/machine-id /proc/sys/kernel/random/boot_id \
        /etc/ssh/ssh_host_ed25519_key.pub" >> /tmp/identities
    [ $name = two ] || virsh suspend "$guest" # This leaves the CPU to the next guest.
done
sort -u /tmp/identities | wc -l | grep -x 8

step "the user data"
retry grep -a "Cloud-init .* finished" "$log"
retry nova0 ssh two "cat /run/user-data-ran" | grep -x two
