"""The order for a rented machine: its image, its environment, and the script that its container runs at each start.

The script starts the watchdog, fetches the source of RingRift and hands over to deploy/bootstrap in it. A machine that
cannot call its renter first starts an SSH server, and waits for the tunnel (tunnels.py). The script stays in the
foreground, so the provider keeps its output. The order's secrets, a join token and a host key, fit one machine.
"""

import ast
import inspect
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache

from managers.rental.proof.failure_reports import STEP_PREFIX
from managers.rental.provider import SSH_PORT, MachineLaunchSpec
from p2p.rental import own_machine
from ringrift_core.config.rental_section import DEFAULT_IMAGE
from ringrift_core.errors import InvalidArgumentError

PORT = 8770
HOME = "/workspace"  # on the container's disk, which outlives a stop at Vast.ai but not at Runpod
CUDA_MIN = 13.0  # PyPI's PyTorch is built for CUDA 13, and runs with the drivers of all its minor versions
LOST_MINUTES = "RENTAL_LOST_MINUTES"  # variable: `rental.lost_minutes`
TUNNEL = "RENTAL_TUNNEL"  # variable: NODE@HOST:PORT, the node that a tunnel leads to and its entrance on the machine
TUNNEL_HOST = "127.0.0.1"
TUNNEL_PORT = 8771
TUNNEL_ADDRESS = f"{TUNNEL_HOST}:{TUNNEL_PORT}"
SILENCE_S = 20  # both ends give up a connection after this time without a response

SCRIPT_PREFIX = f"""#!/bin/sh
mkdir -p {HOME}/ringrift && cd {HOME}/ringrift || exit 1
echo "{STEP_PREFIX}started the container"
[ -s own_machine.py ] || cat > own_machine.py <<'END_OF_PROGRAM'
"""
WATCHDOG_SCRIPT = f"""
END_OF_PROGRAM
export {own_machine.DEADLINE_FILE}="$PWD/deadline"
[ -s deadline ] || echo $(($(date +%s) + {own_machine.FIRST_SECONDS})) > deadline
while :; do env | python3 own_machine.py watch; sleep 1; done &
"""
# The server allows one key to open one port, and no commands. A provider's own start script may hold apt's lock.
# A dead connection holds that port until its keepalives fail. Their interval is short, because OpenSSH sends one only
# after that long without any call to the port.
TUNNEL_SCRIPT = f"""
(umask 077 && echo "$RENTAL_SSH_PRIVATE_KEY" | base64 -d > ssh_host_key)
unset RENTAL_SSH_PRIVATE_KEY
echo "ssh-ed25519 $RENTAL_SSH_CLIENT_KEY" > ssh_client_key
cat > sshd_config <<END
Port {SSH_PORT}
HostKey $PWD/ssh_host_key
AuthorizedKeysFile $PWD/ssh_client_key
AuthenticationMethods publickey
StrictModes no
MaxSessions 0
AllowTcpForwarding remote
AllowStreamLocalForwarding no
PermitListen {TUNNEL_ADDRESS}
ClientAliveInterval 1
ClientAliveCountMax {SILENCE_S}
PidFile none
LogLevel ERROR
END
until [ -x /usr/sbin/sshd ]; do
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends install openssh-server > /dev/null ||
        {{ echo "cannot install the SSH server"; sleep 30; }}
done < /dev/null
mkdir -p /run/sshd
while :; do /usr/sbin/sshd -De -f "$PWD/sshd_config"; sleep 30; done &
echo "{STEP_PREFIX}started the SSH server"
until python3 -c 'import socket; socket.create_connection(("{TUNNEL_HOST}", {TUNNEL_PORT}))' 2> /dev/null; do
    sleep 2
done
echo "{STEP_PREFIX}accepted the tunnel"
"""
SCRIPT_SUFFIX = f"""
fetch() {{
    rm -rf source.new
    mkdir source.new &&
        python3 -c 'import socket, sys, urllib.request
sys.tracebacklimit = 0
socket.setdefaulttimeout(60)
urllib.request.urlretrieve(sys.argv[1], "source.tar")' "$RENTAL_SOURCE" &&
        {{ [ -z "${{RENTAL_SHA256:-}}" ] || echo "$RENTAL_SHA256  source.tar" | sha256sum -c; }} &&
        tar -xf source.tar --no-same-owner -C source.new &&
        mv "$(dirname "$(find source.new -maxdepth 2 -name deploy)")" source # forges put a folder around it
}}

until [ -d source ] || fetch; do
    echo "cannot fetch the package from ${{RENTAL_SOURCE%%[?]*}}"
    sleep 30
done
echo "{STEP_PREFIX}fetched the package"
exec sh source/deploy/bootstrap/node.sh
"""


@dataclass(frozen=True, slots=True)
class TunnelOrder:
    """What a machine needs to accept a tunnel. The keys are in OpenSSH's formats, encoded in base64."""

    node: str  # the node that opens the tunnel
    client_key: str  # that node's public key
    host_key: str = field(repr=False)  # the machine's private key


def build_launch_spec(  # noqa: PLR0913 - one for each part of the order
    name: str,
    token: str,
    source: str,
    *,
    image: str = DEFAULT_IMAGE,
    disk_gb: int = 20,
    lost_minutes: int = 30,
    lifetime_s: float = 1800.0,
    options: Sequence[str] = (),
    url: str = "",
    tunnel: TunnelOrder | None = None,
) -> MachineLaunchSpec:
    """Make the order for a machine that runs one node.

    Args:
        name: The machine's unique name.
        token: The node's join token.
        source: URL of a tar archive of this repository. If it ends in `#sha256=DIGEST`, the machine checks that.
        image: The container image. Any other than the default gets the provider's SSH server, which it may rely on.
        disk_gb: The size of the machine's disk.
        lost_minutes: `rental.lost_minutes`, from which the node derives how often it renews its deadline.
        lifetime_s: The time from the machine's start to its first deadline.
        options: Additional arguments for ringrift-p2p.
        url: Another address of the provider's API, for tests.
        tunnel: Set if the machine cannot call its renter.

    Raises:
        InvalidArgumentError: An option contains a space, which would split it in two.
    """
    if any(len(option.split()) != 1 for option in options):
        raise InvalidArgumentError(f"options for a rented node cannot contain spaces: {' '.join(options)!r}")
    source, _, sha256 = source.partition("#sha256=")
    environment = {
        "RENTAL_TOKEN": token,
        "RENTAL_SOURCE": source,
        "RENTAL_SHA256": sha256,
        LOST_MINUTES: str(lost_minutes),
        own_machine.FIRST_SECONDS: f"{lifetime_s:.0f}",
        "RENTAL_OPTIONS": " ".join(options),
        own_machine.URL: url,
    }
    script = SCRIPT_PREFIX + _minify_watchdog() + WATCHDOG_SCRIPT
    if tunnel is not None:
        script += TUNNEL_SCRIPT
        environment[TUNNEL] = f"{tunnel.node}@{TUNNEL_ADDRESS}"
        environment["RENTAL_SSH_CLIENT_KEY"] = tunnel.client_key
        environment["RENTAL_SSH_PRIVATE_KEY"] = tunnel.host_key
    return MachineLaunchSpec(
        name=name,
        image=image,
        start=script + SCRIPT_SUFFIX,
        ports=(PORT,) if tunnel is None else (PORT, SSH_PORT),
        environment={variable: value for variable, value in environment.items() if value},
        disk_gb=disk_gb,
        lifetime_s=lifetime_s,
        has_ssh=image != DEFAULT_IMAGE,
    )


def read_tunnel_addresses(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the entrance of this machine's tunnel, by the node that it leads to. Other machines have none."""
    node, _, address = environment.get(TUNNEL, "").rpartition("@")
    return {node: address} if node else {}


@cache
def _minify_watchdog() -> str:
    """Return the source of own_machine.py without docstrings and comments, since Vast.ai limits a script's length."""
    module = ast.parse(inspect.getsource(own_machine))
    for node in ast.walk(module):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef) and ast.get_docstring(node):
            del node.body[0]
    return ast.unparse(module)
