#!/bin/sh
# Installs Docker Compose, kubectl, a Kubernetes API server and actionlint from conda-forge into FOLDER, to validate the
# files in deploy/ and .github/. Starts nothing. If that is not possible it prints one line, and those tests are skipped.
# usage: get_container_tools.sh FOLDER
[ -e "$1/installed" ] && [ -x "$1/bin/actionlint" ] && exit 0
skipped="the Compose, Kubernetes and workflow files are not validated"
command -v micromamba >/dev/null 2>&1 || { echo "$skipped (micromamba is not installed)"; exit 0; }
folder=$(cd "$(dirname "$1")" && pwd)/$(basename "$1") || exit 0
echo "installing docker-compose, kubectl, kube-apiserver, etcd and actionlint into $1"
if timeout 600 micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge \
    docker-compose 'kubernetes-client=1.34' 'kubernetes-server=1.34' etcd actionlint; then
    touch "$folder/installed"
else
    echo "$skipped (micromamba failed)"
fi
exit 0
