"""The order for a rented machine: its image, its environment, and the script that its container runs at each start.

The script fetches the source of RingRift and hands over to deploy/bootstrap in it. The only secret on the machine is a
token that is good for one node and expires.
"""

import inspect
from collections.abc import Mapping, Sequence

from managers.rental.provider import MachineLaunchSpec
from p2p.rental import own_machine
from ringrift_core.errors import InvalidArgumentError

IMAGE = "docker.io/library/python:3.12-slim"
PORT = 8770
HOME = "/workspace"  # on the container's disk, which outlives a stop at Vast.ai but not at Runpod
CUDA_MIN = 13.0  # the CUDA version that the builds of PyTorch in constraints.txt need
LOST_MINUTES = "RENTAL_LOST_MINUTES"  # variable: how long the machine lives on without its cluster

SCRIPT_PREFIX = f"""#!/bin/sh
# Starts a node of RingRift on this rented machine.
mkdir -p {HOME}/ringrift && cd {HOME}/ringrift || exit 1
cat > own_machine.py <<'END_OF_PROGRAM'
"""
SCRIPT_SUFFIX = """END_OF_PROGRAM

fetch() {
    rm -rf source.new
    mkdir source.new &&
        python3 -c 'import socket, sys, urllib.request
socket.setdefaulttimeout(60)
urllib.request.urlretrieve(sys.argv[1], "source.tar")' "$RENTAL_SOURCE" &&
        { [ -z "${RENTAL_SHA256:-}" ] || echo "$RENTAL_SHA256  source.tar" | sha256sum -c; } &&
        tar -xf source.tar --no-same-owner -C source.new &&
        mv "$(dirname "$(find source.new -maxdepth 2 -name deploy)")" source # forges put a folder around it
}

start() {
    minutes=0
    until [ -d source ] || fetch; do
        minutes=$((minutes + 1))
        [ "$minutes" -lt "$RENTAL_LOST_MINUTES" ] || env | python3 own_machine.py
        sleep 60
    done
    exec sh "source/deploy/bootstrap/$1.sh"
}

if [ "${RUNPOD_POD_ID:-}" ]; then
    start runpod
else
    start vast >> node.log 2>&1 & # the provider may wait for the end of this script
fi
"""


def build_launch_spec(
    name: str,
    token: str,
    source: str,
    *,
    image: str = IMAGE,
    disk_gb: int = 20,
    lost_minutes: int = 30,
    options: Sequence[str] = (),
    url: str = "",
) -> MachineLaunchSpec:
    """Make the order for a machine that runs one node.

    Args:
        name: The machine's unique name.
        token: The node's join token.
        source: URL of a tar archive of this repository. If it ends in `#sha256=DIGEST`, the machine checks that.
        image: The container image.
        disk_gb: The size of the machine's disk.
        lost_minutes: After this long without its cluster, the machine shuts itself down.
        options: Additional arguments for ringrift-p2p.
        url: Another address of the provider's API, for tests.

    Raises:
        InvalidArgumentError: An option contains a space, which would split it in two.
    """
    if any(len(option.split()) != 1 for option in options):
        raise InvalidArgumentError(f"options for a rented node cannot contain spaces: {' '.join(options)!r}")
    source, _, sha256 = source.partition("#sha256=")
    environment: Mapping[str, str] = {
        "RENTAL_TOKEN": token,
        "RENTAL_SOURCE": source,
        "RENTAL_SHA256": sha256,
        LOST_MINUTES: str(lost_minutes),
        "RENTAL_OPTIONS": " ".join(options),
        own_machine.URL: url,
    }
    return MachineLaunchSpec(
        name=name,
        image=image,
        start=SCRIPT_PREFIX + inspect.getsource(own_machine) + SCRIPT_SUFFIX,
        ports=(PORT,),
        environment={variable: value for variable, value in environment.items() if value},
        disk_gb=disk_gb,
    )
