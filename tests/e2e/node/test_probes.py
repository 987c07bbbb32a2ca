"""Liveness and readiness of real nodes and of `ringrift serve`, and the health checks of their images."""

import http.client
import socket
import subprocess
import sys
from contextlib import closing

import psutil
import pytest

from tests.containers.specs import read_image
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.support.system.ports import free_ports
from tests.support.system.waiting import DEADLINE_S, wait_until


def get_status(port, path, host="localhost"):
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)) as connection:
            connection.request("GET", path, headers={"Host": host})
            return connection.getresponse().status
    except OSError:
        return None


def probe(port):
    return tuple(get_status(port, path) for path in ("/livez", "/readyz", "/health"))


@pytest.fixture
def cluster(tmp_path):
    cluster = ProcessCluster(tmp_path, "abc")
    yield cluster
    cluster.end()


def test_a_node_is_always_live_but_ready_only_with_a_quorum(cluster, tmp_path):
    port = cluster.ports["a"]
    check = [word.replace("/data", str(tmp_path / "a")) for word in read_image().health_check[1:]]
    cluster.start("a", "abc", "node.allowed_hosts=ringrift,RingRift.default.svc")
    wait_until(lambda: probe(port) == (200, 503, 200), "waiting for peers")

    cluster.start("b", "abc")
    cluster.start("c", "abc")
    cluster.until(lambda statuses: is_converged(statuses) and len(statuses[0]["voters"]) == 3)
    cluster.request("a", "POST", "/admin/daemons/JOB_REAPER/stop", {})
    cluster.request("a", "POST", "/admin/halt", {"reason": "maintenance"})
    wait_until(lambda: cluster.request("a", path="/health").get("status") == "halted")
    assert cluster.request("a", path="/health")["degraded"]
    wait_until(lambda: cluster.command(*check).returncode == 0, "ready while halted and degraded")
    assert [get_status(port, "/status", host) for host in ("ringrift.default.svc:8770", "other")] == [200, 421]

    cluster.kill("b")
    cluster.kill("c")
    wait_until(lambda: probe(port) == (200, 503, 503), "without a quorum")
    result = cluster.command(*check)
    assert (result.returncode, result.stderr.startswith("not ready: ")) == (1, True)
    assert cluster.command(*check, "--live").returncode == 0


def test_a_non_voter_does_not_start_a_cluster_of_its_own(cluster, tmp_path):
    result = cluster.command(f"--data-dir={tmp_path}", "--port=0", "--set=node.non_voter=true")
    assert (result.returncode, "node.non_voter is set" in result.stderr) == (2, True), result.stderr


def test_serve_is_live_while_it_starts_and_ready_without_its_cluster():
    port, probe_port = free_ports(2)
    script = read_image("deploy/serve/Containerfile").health_check[-1].replace("8761", str(probe_port))

    def run_health_check():
        proxy = {"http_proxy": f"http://127.0.0.1:{port + 1}"}
        return subprocess.run([sys.executable, "-c", script], env=proxy, capture_output=True, check=False).returncode

    with socket.socket() as dead_node:
        dead_node.bind(("127.0.0.1", 0))
        options = [f"--port={port}", f"--probe-port={probe_port}", "--workers=1"]
        options.append(f"--follow=http://127.0.0.1:{dead_node.getsockname()[1]}")
        server = psutil.Popen([sys.executable, "-c", "from p2p.cli.main import main; main()", "serve", *options])
        try:
            worker = wait_until(lambda: find_worker(server), poll_s=0.01, process=server)
            worker.suspend()  # as if it were compiling
            assert (probe(probe_port), probe(port), run_health_check()) == ((200, 503, 404), (None, None, None), 1)
            worker.resume()
            wait_until(lambda: probe(port) == (200, 200, 200), process=server)
            assert run_health_check() == 0
        finally:
            server.terminate()
            server.wait(DEADLINE_S)


def find_worker(server):
    return next((child for child in server.children() if "-m" in child.cmdline()), None)
