"""What the sshd of a rented machine does, as a virtual process. tests/deploy/test_tunnels.py runs the real one."""

import asyncio
import base64

import asyncssh

from p2p.rental.launch_spec import SILENCE_S

asyncssh.set_log_level("WARNING")  # as in a node's log


class TunnelServer(asyncssh.SSHServer):
    """All virtual machines share one loopback, so each has another port for its tunnel."""

    def __init__(self, tunnel_port):
        self._tunnel_port = tunnel_port

    def connection_made(self, conn):
        self._connection = conn

    async def server_requested(self, listen_host, listen_port):
        try:
            return await self._connection.forward_local_port(listen_host, self._tunnel_port, listen_host, listen_port)
        except OSError:  # an earlier connection still has the port
            return False


async def serve_ssh(environment, port, tunnel_port):
    """Accept the tunnel of an order with this environment, until cancelled."""
    async with asyncssh.listen(
        "127.0.0.1",
        port,
        server_factory=lambda: TunnelServer(tunnel_port),
        server_host_keys=[asyncssh.import_private_key(base64.b64decode(environment["RENTAL_SSH_PRIVATE_KEY"]))],
        authorized_client_keys=asyncssh.import_authorized_keys(f"ssh-ed25519 {environment['RENTAL_SSH_CLIENT_KEY']}"),
        keepalive_interval=SILENCE_S / 2,
        keepalive_count_max=2,
        gss_host=None,
        x509_trusted_certs=None,
    ):
        await asyncio.Future()
