#!/bin/sh
# Installs RingRift into a virtual environment: install_programs.sh VENV [PIP_ARGUMENT...]
#
# Before any download, it checks the machine, creates VENV if that is missing, and chooses the build of PyTorch for the
# machine's GPUs. PYTHON and TORCH_BUILD override its choices; see docs/guide/install.md.
set -eu

# The limits of the wheels in constraints.txt. tests/deploy/test_requirements.py compares them with their copies.
python_version=3.14
python_excluded=3.14.1 # by networkx, which PyTorch needs
macos_min=14
torch_cu126=2.14.1 # later versions have no such build
glibc_min=2.28
# build, processor, oldest driver, lowest and highest compute capability; PyPI's build comes first
gpu_builds='
cuda  x86_64  580 7.5 12.9
cuda  aarch64 580 8.0 12.9
cu126 x86_64  525 5.0 9.0
cu126 aarch64 525 8.0 9.0'
torch_index=https://download.pytorch.org/whl

fail() {
    echo "error: $*" >&2
    exit 2
}

warn() {
    echo "warning: $*" >&2
}

pip() {
    "$python" -m pip "$@" --constraint "$constraints"
}

# at_least VERSION MINIMUM
at_least() {
    echo "$1 $2" | awk '{ split($1, a, "."); split($2, b, "."); exit a[1] * 1000 + a[2] < b[1] * 1000 + b[2] }'
}

check_system() {
    container="run RingRift in a Linux container (docs/guide/service.md)"
    case $system in
        'Linux x86_64' | 'Linux aarch64')
            libc=$(getconf GNU_LIBC_VERSION 2> /dev/null) ||
                fail "PyTorch needs glibc, and this Linux has another C library, such as musl; $container"
            at_least "${libc#* }" "$glibc_min" ||
                fail "PyTorch needs glibc $glibc_min or newer, and this Linux has $libc; upgrade it, or $container" ;;
        'Darwin arm64')
            macos=$(sw_vers -productVersion)
            at_least "$macos" "$macos_min" ||
                fail "PyTorch needs macOS $macos_min or newer, and this is macOS $macos; upgrade it, or $container" ;;
        'Darwin x86_64')
            fail "PyTorch does not support Intel Macs; $container. On Apple silicon, use a terminal without Rosetta" ;;
        *) fail "$system is not supported; use Linux on x86_64 or aarch64 (on Windows: WSL 2), or a Mac with Apple silicon" ;;
    esac
}

# check_python PYTHON: fails, and prints why, if it is not supported. The program also runs on very old Pythons.
check_python() {
    command -v "$1" > /dev/null || { echo "$1 was not found"; return 1; }
    "$1" -c '
import platform, sys, sysconfig
version, excluded = (tuple(map(int, text.split("."))) for text in sys.argv[1:])
if sys.version_info[:2] != version or sys.version_info[:3] == excluded:
    sys.exit(sys.executable + " is Python " + platform.python_version())
if platform.python_implementation() != "CPython" or sys.maxsize < 2**32 or sysconfig.get_config_var("Py_GIL_DISABLED"):
    sys.exit(sys.executable + " is not a 64-bit CPython with the GIL")
if sys.platform == "darwin" and platform.machine() != "arm64":
    sys.exit(sys.executable + " is built for Intel Macs")' "$python_version" "$python_excluded" 2>&1
}

# Old and very new systems often have a supported Python beside their python3.
find_python() {
    for name in python3 "python$python_version"; do
        if check_python "$name" > /dev/null; then echo "$name"; return; fi
    done
    echo python3
}

ensure_venv() {
    needs="RingRift needs Python $python_version, except $python_excluded"
    if [ -x "$python" ]; then
        reason=$(check_python "$python") || fail "$reason. $needs; remove $venv and install again"
        return
    fi
    base=${PYTHON:-$(find_python)}
    reason=$(check_python "$base") || fail "$reason. $needs; install it (docs/guide/install.md), or set PYTHON to its path"
    "$base" -c 'import ensurepip, venv' 2> /dev/null ||
        fail "$base cannot create virtual environments; on Debian or Ubuntu: apt-get install ${base##*/}-venv"
    echo "creating the virtual environment $venv with $base"
    "$base" -m venv "$venv"
}

has_driver() {
    [ -e /proc/driver/nvidia/version ] || [ -e /usr/lib/wsl/lib/nvidia-smi ]
}

# A line for each GPU: driver, compute capability, name. Old drivers do not report the capability, and fit no build.
list_gpus() {
    query="timeout 30 nvidia-smi --format=csv,noheader --query-gpu=driver_version"
    PATH=$PATH:/usr/lib/wsl/lib
    { $query,compute_cap,name || $query,name | sed 's/,/, unknown,/'; } 2> /dev/null | grep '^[0-9][0-9.]*,' || :
}

# unsupported_gpus BUILD: a line for each GPU that this build cannot use
unsupported_gpus() {
    limits=$(echo "$gpu_builds" | grep "^$1  *${system#* } ")
    echo "$gpus" | LC_ALL=C awk -F ', *' -v limits="$limits" 'BEGIN { split(limits, limit, " ") }
        !NF { next }
        $2 + 0 && ($2 + 0 < limit[4] || $2 + 0 > limit[5]) { print $3 " (compute capability " $2 ")"; next }
        $1 + 0 < limit[3] { print $3 " with driver " $1 " (it needs driver " limit[3] " or newer)" }'
}

# The build that can use the most GPUs.
choose_build() {
    if [ -z "$gpus" ] && has_driver; then echo cuda; return; fi
    best=cpu fewest=$(echo "$gpus" | grep -c .) || :
    for candidate in cuda cu126; do
        count=$(unsupported_gpus "$candidate" | grep -c .) || :
        [ "$count" -ge "$fewest" ] || best=$candidate fewest=$count
    done
    echo "$best"
}

warn_about_gpus() {
    [ "$gpus" ] || ! has_driver || warn "nvidia-smi lists no GPU, so the GPUs and their driver cannot be checked"
    for candidate in cuda cu126; do
        [ "$build" = "$candidate" ] || [ "$best" = cpu ] || continue
        unsupported_gpus "$candidate" | while read -r gpu; do warn "PyTorch's $candidate build cannot use $gpu"; done
    done
    if [ -z "$gpus" ]; then
        return
    elif [ "$best" = cpu ]; then
        warn "nets will run on CPU cores; docs/guide/install.md lists the supported GPUs and drivers"
    elif [ "$build" != "$best" ]; then
        warn "these GPUs suit PyTorch's $best build, not $build; to switch, remove $venv and install with TORCH_BUILD=$best"
    elif ! sh "$source/deploy/bootstrap/compiler.sh" check "$python"; then
        warn "nets run slower on GPUs without a C compiler and Python's headers; on Debian or Ubuntu: apt-get install gcc python$python_version-dev"
    fi
}

# PyPI's PyTorch for Linux brings 3 GB of CUDA libraries, on ARM too. The other builds are in PyTorch's own index.
install_torch() {
    pinned=$(sed -n 's/^torch==\([0-9.]*\).*/\1/p' "$source/constraints.txt")
    gpus=$(list_gpus)
    best=$(choose_build)
    build=${TORCH_BUILD:-$best}
    if installed=$("$python" -m pip show torch 2> /dev/null); then # an environment keeps its build
        build=$(echo "$installed" | sed -n 's/^Version: .*+//p')
        build=${build:-cuda}
        [ "${TORCH_BUILD:-$build}" = "$build" ] || warn "TORCH_BUILD is ignored: $venv already has PyTorch's $build build"
    fi
    [ "${TORCH_BUILD:-}" = cpu ] || warn_about_gpus
    if [ "$build" = cu126 ]; then
        pinned=$torch_cu126
        constraints=$venv/constraints.txt
        sed "s/^torch==.*/torch==$pinned/" "$source/constraints.txt" > "$constraints"
    fi
    case $installed in *"Version: $pinned"*) return ;; esac
    [ "$build" = cpu ] || [ "$build" = cu126 ] || return 0
    ! pip install --quiet --dry-run --no-index --no-deps --report - torch 2> /dev/null |
        grep -q "\"version\": \"[^\"]*+$build\"" || return 0 # pip has a local wheel
    echo "downloading PyTorch's $build build"
    if [ "$build" = cpu ]; then
        pip install --no-compile --retries 0 --timeout 10 --extra-index-url "$torch_index/cpu" "torch==$pinned+cpu" ||
            warn "cannot install PyTorch from $torch_index/cpu; using PyPI's build, with 3 GB of CUDA libraries"
    else
        pip install --no-compile --extra-index-url "$torch_index/$build" "torch==$pinned+$build" ||
            fail "cannot install PyTorch from $torch_index/$build; try again, or set TORCH_BUILD=cpu"
    fi
}

case ${1:--} in -*) fail "usage: install_programs.sh VENV [PIP_ARGUMENT...]" ;; esac
case ${TORCH_BUILD:-} in
    '' | cpu | cuda | cu126) ;;
    *) fail "TORCH_BUILD is '$TORCH_BUILD'; use cpu, cuda or cu126" ;;
esac
source=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
constraints=$source/constraints.txt
venv=$1
shift
python=$venv/bin/python
system=$(uname -sm)

check_system
ensure_venv
[ $# -gt 0 ] || exit 0
[ "${system% *}" != Linux ] || install_torch

info=$source/ringrift.egg-info
! [ -e "$info" ] || info=
rm -rf "$source/build" # of an earlier version, whose modules pip would install too
pip install --no-compile "$@"
rm -rf "$source/build" "$info"
# pip would compile on one core, which is a third of its time. Some packages have files for newer Pythons, which fail.
"$python" -m compileall -qq -j 4 "$("$python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')" || :
