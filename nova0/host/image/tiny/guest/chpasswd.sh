#!/bin/sh
# What the guest agent calls, and Debian's busybox lacks: USER:PASSWORD on standard input. It holds until the next boot.
IFS= read -r line
grep -q "^${line%%:*}:" /etc/shadow || exit 1
sed -i "s|^${line%%:*}:[^:]*:|${line%%:*}:$(mkpasswd -m sha512 -- "${line#*:}"):|" /etc/shadow
