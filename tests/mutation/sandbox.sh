#!/bin/sh
# Runs a command with read-only files, its own processes and only a loopback network:
# a mutant may delete the wrong folder, signal the wrong process or call the wrong host.
set -eu
command -v bwrap >/dev/null || { echo "mutation testing needs bwrap; install the package bubblewrap" >&2; exit 1; }
cache=${RINGRIFT_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/ringrift}
exec bwrap --unshare-pid --unshare-net --unshare-ipc --die-with-parent \
    --ro-bind / / --dev /dev --proc /proc --tmpfs /run --tmpfs /tmp --ro-bind "$PWD" "$PWD" \
    --ro-bind "$cache" /tmp/host-cache --setenv RINGRIFT_CACHE_DIR /tmp/cache \
    --setenv TMPDIR /tmp --setenv HYPOTHESIS_STORAGE_DIRECTORY /tmp/hypothesis \
    sh -c 'cp -R /tmp/host-cache /tmp/cache && exec "$@"' sh "$@"
