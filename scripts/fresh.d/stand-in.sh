# Turns the tree of `scripts/fresh` into the stand-in $1. It runs inside that tree.
set -eu
self=fresh
. scripts/prepare.sh
[ -d /etc/nova0-fresh ] || fail "this script changes the system, so only scripts/fresh may run it"

# replace PROGRAM TARGET: make /usr/bin/PROGRAM a link that package installations leave in place.
replace() {
    dpkg-divert --quiet --local --no-rename --divert "/usr/bin/$1.replaced" --add "/usr/bin/$1"
    ln -sf "$2" "/usr/bin/$1"
}

case $1 in
    new-programs)
        install_packages rust-coreutils sudo-rs
        for program in /usr/lib/cargo/bin/coreutils/*; do
            case ${program##*/} in
                cp|mv|rm) ;; # Ubuntu keeps GNU's versions of these.
                *) if dpkg-query -L coreutils | grep -qxF "/usr/bin/${program##*/}"; then replace "${program##*/}" "$program"; fi ;;
            esac
        done
        replace sudo /usr/bin/sudo-rs
        carried=$(sed -n 's/^export \([A-Za-z_]*\)=.*/\1/p' /etc/nova0-fresh/environment | tr '\n' ' ')
        printf 'Defaults env_keep += "LANG %s"\nroot ALL=(ALL:ALL) ALL\n' "$carried" > /etc/sudoers
        chmod 440 /etc/sudoers
        ls --version | grep -q uutils
        sudo --version 2>&1 | grep -q sudo-rs && sudo true
        ;;
    ubuntu-identity)
        # Only the system's own sources keep Debian's keys, as Ubuntu's sources have Ubuntu's keys.
        keys=/etc/nova0-fresh/archive.gpg
        cp -L /usr/share/keyrings/debian-archive-keyring.gpg $keys
        find /etc/apt -name '*.list' -exec sed -i -E "s|^deb (\[[^]]*\] )?|deb [signed-by=$keys] |" {} +
        find /etc/apt -name '*.sources' -exec sed -i "s|^Signed-By:.*|Signed-By: $keys|" {} +
        rm -f /usr/share/keyrings/debian-* /etc/apt/trusted.gpg.d/debian-*
        printf 'Package: linux-image-*\nPin: version *\nPin-Priority: -1\n' > /etc/apt/preferences.d/stand-in
        rm /etc/os-release
        printf 'PRETTY_NAME="Debian with the identity of Ubuntu"\nID=ubuntu\nID_LIKE=debian\nVERSION_CODENAME=noble\n' > /etc/os-release
        ;;
    ubuntu-policy)
        unpack_package apparmor-profiles /tmp/profiles
        cp /tmp/profiles/usr/share/apparmor/extra-profiles/bwrap-userns-restrict /etc/apparmor.d/
        rm -r /tmp/profiles
        ;;
esac
touch "/etc/nova0-fresh/$1"
