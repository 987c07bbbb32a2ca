"""One SSH connection to a rented machine, with one remote port forwarding."""

import asyncio
import os
from collections.abc import Callable

import asyncssh

from p2p.rental.launch_spec import SILENCE_S, TUNNEL_HOST, TUNNEL_PORT

CONNECT_S = 20.0
KEEPALIVE_S = 5


async def forward_until_closed(
    address: str, client_key: bytes, host_key: bytes, local_port: int, on_open: Callable[[], None]
) -> str:
    """Forward a machine's tunnel to a local port, and return why that has ended. The keys are private OpenSSH keys."""
    host, _, port = address.rpartition(":")
    try:
        async with asyncssh.connect(
            host.strip("[]"),
            int(port),
            username="root",
            client_keys=[asyncssh.import_private_key(client_key)],
            known_hosts=([asyncssh.import_private_key(host_key).convert_to_public()], [], []),
            preferred_auth="publickey",
            connect_timeout=CONNECT_S,
            keepalive_interval=KEEPALIVE_S,
            keepalive_count_max=SILENCE_S // KEEPALIVE_S - 1,
            # The machine belongs to a stranger, so nothing of the user's own SSH setup may apply.
            config=None,
            agent_path=None,
            gss_host=None,
            x509_trusted_certs=None,
            compression_algs=None,
        ) as connection:
            async with asyncio.timeout(CONNECT_S):
                await connection.forward_remote_port(TUNNEL_HOST, TUNNEL_PORT, TUNNEL_HOST, local_port)
            on_open()
            await connection.wait_closed()
    except (OSError, ValueError, OverflowError, asyncssh.Error, asyncssh.ChannelListenError) as error:
        return _describe_error(error)
    return "the connection was lost"


def _describe_error(error: Exception) -> str:
    match error:
        case asyncssh.HostKeyNotVerifiable():
            return "its host key is not the one that was sent with the order"
        case asyncssh.PermissionDenied():
            return "it has refused this node's key"
        case asyncssh.ChannelListenError():
            return "it has refused the tunnel; an earlier connection may still hold its port"
        case TimeoutError():
            return f"no response within {CONNECT_S:g} s; a firewall may block the port"
        case OSError(errno=int(number)) if number > 0:
            return os.strerror(number)
    return str(error)
