#!/bin/sh
# Unpacks nginx, Caddy and haproxy of Debian or Ubuntu into FOLDER, for the tests of a node behind a web server. Installs
# and starts nothing. Where that is not possible it says so in one line, and the tests that need them skip.
# usage: get_web_servers.sh FOLDER
mkdir -p "$1" && to=$(cd "$1" && pwd) || exit 0
[ -x "$to/nginx" ] && [ -x "$to/caddy" ] && [ -x "$to/haproxy" ] && exit 0
without="nginx, Caddy and haproxy are not all here, so the tests of a node behind a web server skip"
command -v apt-get >/dev/null 2>&1 || { echo "$without (no Debian or Ubuntu)"; exit 0; }
work=$(mktemp -d) || exit 0
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/cache/archives/partial"
cd "$work" || exit 0
# package lists of our own: the system's may be missing, old, or not ours to update
own="-o Dir::State::lists=$work/lists -o Dir::Cache=$work/cache"
fetch() { # with the libraries of haproxy that few machines have
    libraries=$(apt-cache $1 depends haproxy | sed -n 's/.*Depends: \(lib\(lua\|opentracing\|jemalloc\)[^ ]*\)/\1/p')
    timeout 120 apt-get -q $1 download nginx caddy haproxy $libraries $(echo "$libraries" | grep -q opentracing && echo libopentracing1)
}
echo "fetching nginx, Caddy and haproxy into $1"
fetch "" >log 2>&1 || { timeout 120 apt-get -q $own update && fetch "$own"; } >log 2>&1 || { echo "$without ($(tail -n 1 log))"; exit 0; }
for each in *.deb; do dpkg-deb -x "$each" all; done
cp -P all/usr/lib/*/lib*.so.* "$to/" 2>/dev/null
cp all/usr/sbin/nginx all/usr/bin/caddy all/usr/sbin/haproxy "$to/"
exit 0
