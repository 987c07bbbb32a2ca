#!/bin/sh
# Checks for, or installs, the C compiler and the Python headers with which Triton compiles nets for GPUs:
# compiler.sh check|install PYTHON. Without them nets run uncompiled, which is slower.
set -u

python=${2:?usage: compiler.sh check|install PYTHON}

has_headers() {
    "$python" -c 'import os, sys, sysconfig; sys.exit(not os.path.exists(sysconfig.get_path("include") + "/Python.h"))'
}

is_complete() {
    { command -v gcc || command -v clang; } > /dev/null && has_headers
}

apt_get() {
    DEBIAN_FRONTEND=noninteractive timeout 600 apt-get -qq --no-install-recommends "$@" < /dev/null > /dev/null
}

is_complete && exit 0
[ "$1" = install ] || exit 1
for pause_s in 0 30 120; do # a provider's own start script may hold apt's lock
    sleep "$pause_s"
    apt_get update # one broken source makes it fail, while the others are still usable
    # gcc comes last, because a running node takes its presence for a complete toolchain
    apt_get install libc6-dev && { has_headers || apt_get install python3-dev; } && apt_get install gcc
    is_complete && exit 0
done
echo "warning: cannot install gcc and Python's headers, so nets will run uncompiled, which is slower" >&2
exit 1
