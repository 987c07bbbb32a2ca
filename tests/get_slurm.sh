#!/bin/sh
# Installs Slurm on Debian and Ubuntu for the tests of jobs that run through it, as root. No service is started.
command -v slurmctld >/dev/null 2>&1 && command -v slurmd >/dev/null 2>&1 && [ -e /usr/lib/python3/dist-packages/fusepy.py ] && exit 0
without="no Slurm, so the tests of it skip (apt-get install slurmctld slurmd slurm-client munge python3-fusepy, as root)"
[ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1 || { echo "$without"; exit 0; }
echo "installing Slurm"
log=$(mktemp) || exit 0
policy=/usr/sbin/policy-rc.d # says whether the installation may start services
if [ ! -e "$policy" ]; then
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod +x "$policy"
    trap 'rm -f "$log" "$policy"' EXIT
else
    trap 'rm -f "$log"' EXIT
fi
install="apt-get install -q -y --no-install-recommends slurmctld slurmd slurm-client munge python3-fusepy"
timeout 180 $install >"$log" 2>&1 || timeout 300 sh -c "apt-get -q update && $install" >"$log" 2>&1 \
    || echo "$without ($(tail -n 1 "$log"))"
exit 0
