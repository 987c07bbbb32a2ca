"""The SSH tunnel of a rented machine, with the real start script and OpenSSH, in network namespaces."""

import asyncio
import json
import subprocess
import sys

from managers.rental.provider import SSH_PORT
from p2p.api.routes import ROUTES
from p2p.auth.node_key import load_or_create_key
from p2p.rental.launch_spec import TUNNEL_ADDRESS
from p2p.rental.network.tunnels import CLIENT_KEY_PURPOSE, _export_key
from tests.soak.harness.laptop import LAPTOP, LAPTOP_ADDRESS, MAPPED_PORTS, LaptopNetwork, TunnelledMachines
from tests.soak.servers import HOSTS, hosts, require_hosts
from tests.support.system.certificates import write_certificate
from tests.support.system.waiting import DEADLINE_S, wait_until

OPEN_PORT = 40_000  # the laptop's router forwards it to the node, which does not know that
CALL_ROUTES = """
import http.client, json, ssl, sys
responses = {}
for method, path in json.load(sys.stdin):
    connection = http.client.HTTPSConnection(sys.argv[1], timeout=60, context=ssl._create_unverified_context())
    connection.request(method, path, None if method == "GET" else "{}")
    response = connection.getresponse()
    responses[f"{method} {path}"] = response.status, response.read().decode() if response.status >= 400 else ""
    connection.close()
json.dump(responses, sys.stdout)
"""
# While calls keep arriving at a dead tunnel, OpenSSH sends keepalives only in the pauses between them.
CALL_UNTIL_ALIVE = f"""
import http.client, ssl, time
context = ssl._create_unverified_context()
while True:
    try:
        connection = http.client.HTTPSConnection("{TUNNEL_ADDRESS}", timeout=3, context=context)
        connection.request("GET", "/livez")
        print(connection.getresponse().status)
        break
    except ConnectionError:
        time.sleep(1)
    except OSError:
        pass
"""


def run_on(network, host, *command, **options):
    words = ["env", f"HOSTS_NET={network.net}", HOSTS, "exec", host, *command]
    return subprocess.run(words, capture_output=True, text=True, timeout=DEADLINE_S, check=False, **options)


def call_routes(network, host, address, routes):
    calls = [(route.method, route.pattern.replace("{", "").replace("}", "")) for route in routes]
    done = run_on(network, host, sys.executable, "-c", CALL_ROUTES, address, input=json.dumps(calls))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def run_ssh(network, cloud, *arguments):
    """Log in at the machine with the renter's key."""
    key_file = cloud.folder / "client_key"
    key_file.write_bytes(_export_key(load_or_create_key(cloud.folder / "owner").derive_key(CLIENT_KEY_PURPOSE)))
    key_file.chmod(0o600)
    options = ("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ExitOnForwardFailure=yes")
    login = ("-F", "none", "-i", key_file, "-p", str(MAPPED_PORTS[SSH_PORT]), *(f"-o{option}" for option in options))
    return run_on(network, LAPTOP, "ssh", *login, "root@h0", *arguments, stdin=subprocess.DEVNULL)


def test_a_machine_joins_through_its_tunnel_with_the_rights_of_a_stranger_and_follows_a_change_of_address(tmp_path):
    async def run(network):
        async with TunnelledMachines(tmp_path, network) as cloud:
            owner = cloud.create_owner(budget_dollars=5.0, max_nodes=1)
            certificate, key = write_certificate(tmp_path)
            owner.settings["node"] |= {"host": "0.0.0.0", "tls_cert": str(certificate), "tls_key": str(key)}
            owner.start()
            await asyncio.to_thread(wait_until, lambda: "has joined" in owner.log.read_text(), owner.log.read_text)
            assert "your node calls the machines over SSH" in owner.log.read_text()
            await asyncio.to_thread(check_rights, network, cloud)
            hosts(network.net, "move", LAPTOP)
            assert (await asyncio.to_thread(run_on, network, "h0", sys.executable, "-c", CALL_UNTIL_ALIVE)).stdout

    def check_rights(network, cloud):
        from_internet = call_routes(network, "h0", f"{LAPTOP_ADDRESS}:{OPEN_PORT}", ROUTES)
        assert call_routes(network, "h0", TUNNEL_ADDRESS, ROUTES) == from_internet
        status_routes = [route for route in ROUTES if route.pattern == "/status"]
        assert call_routes(network, LAPTOP, "127.0.0.1:8770", status_routes)["GET /status"][0] == 200
        assert from_internet["GET /status"][0] == 401

        assert "open failed" in run_ssh(network, cloud, "true").stderr
        assert "remote port forwarding failed" in run_ssh(network, cloud, "-NR", "9000:127.0.0.1:8770").stderr
        assert "administratively prohibited" in run_ssh(network, cloud, "-W", "127.0.0.1:8770").stderr

    require_hosts()
    with LaptopNetwork(1, f"mapped:8770={OPEN_PORT}") as network:
        asyncio.run(run(network))
