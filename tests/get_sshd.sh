#!/bin/sh
# Unpacks sshd of Debian or Ubuntu into the folder $1, for the tests of tunnels and of the rollout over SSH. Installs and
# starts nothing on this machine.
[ ! -x "$1/sshd" ] || exit 0
mkdir -p "$1" && to=$(cd "$1" && pwd) || exit 0
without="no sshd, so tunnels and the rollout over SSH cannot be tried"
command -v apt-get >/dev/null 2>&1 || { echo "$without (apt-get is missing)"; exit 0; }
folder=$(mktemp -d) || exit 0
trap 'rm -rf "$folder"' EXIT
cd "$folder" || exit 0
get="apt-get -q download openssh-server libwrap0"
timeout 120 $get >log 2>&1 || timeout 300 sh -c "apt-get -q update && $get" >log 2>&1 || { echo "$without ($(tail -n 1 log))"; exit 0; }
for each in *.deb; do dpkg -x "$each" all; done
cp -L all/usr/lib/*/libwrap.so.0 all/lib/*/libwrap.so.0 "$to/" 2>/dev/null
cp all/usr/sbin/sshd "$to/sshd"
