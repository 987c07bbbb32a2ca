"""A path that drops large packets in one direction; tests/soak/lossy_path.py has a whole cluster behind one."""

import os
import subprocess
import sys

from tests.soak.lossy_path import MTU, drop_large_packets
from tests.soak.servers import HOSTS, hosts, require_hosts

SERVER = """
from aiohttp import web
from p2p.api.dashboard_files import dashboard_file_handlers
app = web.Application()
app.router.add_get("/dashboard/{file}", dashboard_file_handlers()["GET /dashboard/{file}"])
web.run_app(app, port=8770, print=lambda _: print(flush=True))
"""
CLIENT = """
import asyncio, aiohttp
from p2p.transport.client.http_client import HttpClient
from p2p.node.monitoring.path_mtu import PathMtuMonitor
async def main():
    watch = PathMtuMonitor(["b:8770"], None)
    async with watch.running(), HttpClient() as http:
        while not watch.conditions("a"):
            await asyncio.sleep(0.1)
        limits = aiohttp.ClientTimeout(total=60)
        response = await http.request("GET", "b:8770", "/dashboard/main.js", limits=limits, bytes_max=1 << 20)
        print(response.status, watch.conditions("a")[0].message)
asyncio.run(main())
"""


def test_the_direction_and_the_mtu_are_named_and_requests_get_through():
    require_hosts()
    net = f"lossy-{os.getpid()}"
    options = {"env": {**os.environ, "HOSTS_NET": net}, "stdout": subprocess.PIPE, "text": True}
    hosts(net, "up", "a/public", "b/public")
    try:
        drop_large_packets(net, "iifname b")
        with subprocess.Popen([HOSTS, "exec", "b", sys.executable, "-c", SERVER], **options) as server:
            try:
                server.stdout.readline()
                done = subprocess.run(
                    [HOSTS, "exec", "a", sys.executable, "-c", CLIENT], check=True, timeout=180, **options
                )
            finally:
                server.kill()
    finally:
        hosts(net, "down")
    assert done.stdout == f"200 the network drops packets larger than {MTU} bytes from b:8770 to a\n"
