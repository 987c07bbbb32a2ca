#!/bin/sh
# Installs what tests/hosts (ip and nft), machines with their own systemd (systemd-nspawn) and documented commands need on
# Debian and Ubuntu, for root alone. Where that is not possible it says so in one line, and their tests skip.
command -v ip >/dev/null 2>&1 && command -v nft >/dev/null 2>&1 && command -v systemd-nspawn >/dev/null 2>&1 && command -v rsync >/dev/null 2>&1 \
    && command -v curl >/dev/null 2>&1 && command -v jq >/dev/null 2>&1 && exit 0
without="ip, nft, systemd-nspawn, rsync, curl and jq are not all here, so the tests of several hosts, services and documents skip"
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
    echo "$without (apt-get install iproute2 nftables systemd-container rsync curl jq, as root)"
    exit 0
fi
echo "installing iproute2, nftables, systemd-container, rsync, curl and jq"
log=$(mktemp) || exit 0
trap 'rm -f "$log"' EXIT
install="apt-get install -q -y --no-install-recommends iproute2 nftables systemd-container rsync curl jq"
timeout 120 $install >"$log" 2>&1 || timeout 300 sh -c "apt-get -q update && $install" >"$log" 2>&1 \
    || echo "$without ($(tail -n 1 "$log"))"
exit 0
