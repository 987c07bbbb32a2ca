#!/bin/sh
# Installs RingRift into a virtual environment: install_programs.sh VENV WHAT_PIP_SHALL_INSTALL...
#
# PyPI's build of PyTorch for Linux brings 3 GB of libraries for NVIDIA GPUs. Where there is no such GPU, PyTorch's own
# index has a build without them. TORCH_BUILD=cuda or cpu overrides what is found, such as for a container image.
set -eu

source=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
venv=$1
shift

pip() {
    "$venv/bin/python" -m pip "$@" --constraint "$source/constraints.txt"
}

has_gpu() {
    [ -e /proc/driver/nvidia/version ] || [ -e /dev/dxg ] # the second one under WSL
}

# brings_cuda: PyTorch is not there yet, and pip would take a build with CUDA
brings_cuda() {
    [ "$(uname -sm)" = "Linux x86_64" ] || return 1
    ! "$venv/bin/python" -m pip show --quiet torch 2> /dev/null || return 1
    ! pip install --quiet --dry-run --no-deps --report - torch 2> /dev/null | grep -q '"version": "[^"]*+cpu"'
}

case ${TORCH_BUILD:-} in
    cpu) wants_cpu=yes ;;
    cuda) wants_cpu= ;;
    '') if has_gpu; then wants_cpu=; else wants_cpu=yes; fi ;;
    *) echo "error: TORCH_BUILD is '$TORCH_BUILD'; use cpu or cuda" >&2; exit 2 ;;
esac
if [ "$wants_cpu" ] && brings_cuda; then
    echo "no NVIDIA GPU found: installing PyTorch without CUDA"
    # without this index pip takes the other build
    pip install --retries 0 --timeout 10 --extra-index-url https://download.pytorch.org/whl/cpu torch || :
fi

info=$source/ringrift.egg-info
! [ -e "$info" ] || info=
rm -rf "$source/build" # of an earlier version, whose modules pip would install too
pip install "$@"
rm -rf "$source/build" "$info"
