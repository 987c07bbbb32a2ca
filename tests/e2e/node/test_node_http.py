"""A node as a real process, asked as curl does: every question of the table, orders, a stream over a restart."""

import asyncio
import http.client
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from p2p.api.request_metrics import METRICS_TYPE
from p2p.api.routes import ROUTES
from p2p.auth.principals import Principal
from p2p.client import AutoSyncDaemon, SyncFacade, SyncStrategy
from ringrift_core.errors import RulesError
from tests.support.system.ports import free_ports
from tests.support.system.waiting import DEADLINE_S, wait_until

RINGRIFT = Path(sys.executable).parent / "ringrift"
TOKEN = "admin-token-of-a-test"
SETTINGS = ("node.node_id=here", "node.disable_local_tasks=true", "node.disk_floor_gb=0", "node.metrics_port=0")


class Node:
    """A node and what is asked of it."""

    def __init__(self, folder: Path) -> None:
        self.port, self.health_port = free_ports(2)
        own = (f"node.port={self.port}", f"node.health_port={self.health_port}")
        sets = [word for setting in (*SETTINGS, *own) for word in ("--set", setting)]
        command = [str(RINGRIFT), "loop", "--data-dir", str(folder), "--json", *sets]
        environment = {**os.environ, "RINGRIFT_ADMIN_TOKEN": TOKEN}
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment
        )

    def ask(
        self, method: str, path: str, body: object = None, *, token: str | None = None, port: int | None = None
    ) -> tuple[int, Mapping[str, str], bytes]:
        headers = {} if token is None else {"Authorization": f"Bearer {token}"}
        content = None if body is None else json.dumps(body)
        with closing(http.client.HTTPConnection("127.0.0.1", port or self.port, timeout=DEADLINE_S)) as connection:
            connection.request(method, path, content, headers)
            answer = connection.getresponse()
            return answer.status, dict(answer.getheaders()), answer.read()

    def get(self, path: str) -> Any:
        status, _, content = self.ask("GET", path)
        assert status == 200, content
        return json.loads(content)

    def responses(self) -> bool:
        assert self.process.poll() is None, self.process.communicate()
        try:
            return self.ask("GET", "/health")[0] == 200
        except OSError:
            return False

    def order(self, path: str, body: object) -> tuple[int, Any]:
        status, _, content = self.ask("POST", path, body, token=TOKEN)
        return status, json.loads(content)

    def stream(self, last_id: str, until: str) -> list[tuple[str, str]]:
        """Cursors and types of a stream until one of a type comes."""
        found: list[tuple[str, str]] = []
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE_S)) as connection:
            connection.request("GET", "/events", headers={"Accept": "text/event-stream", "Last-Event-ID": last_id})
            answer = connection.getresponse()
            assert answer.status == 200
            cursor = ""
            while line := answer.readline().decode():
                name, _, value = line.rstrip("\n").partition(": ")
                cursor = value if name == "id" else cursor
                if name == "data":
                    found.append((cursor, json.loads(value)["type"]))
                    if found[-1][1] == until:
                        return found
        raise AssertionError(f"the stream ended without {until}: {found}")


@contextmanager
def running(folder: Path) -> Iterator[Node]:
    node = Node(folder)
    try:
        wait_until(node.responses, "the node to answer")
        yield node
        node.process.send_signal(signal.SIGTERM)
        _, err = node.process.communicate(timeout=DEADLINE_S)
        assert (node.process.returncode, err) == (0, "")
    finally:
        if node.process.poll() is None:
            node.process.kill()
        node.process.communicate()


def test_a_node_answers_its_table_takes_orders_and_its_events_outlive_a_restart(tmp_path: Path):
    with running(tmp_path) as node:
        for route in ROUTES:
            if route.method == "GET" and "{" not in route.pattern and Principal.ADMIN in route.principals:
                shown = None if Principal.OBSERVER in route.principals else TOKEN
                path = route.pattern + ("?game=hex8_2p" if route.pattern == "/play/players" else "")
                status, headers, content = node.ask("GET", path, token=shown)
                assert status == (302 if path == "/" else 200), (path, content)
                kind = {"/metrics": METRICS_TYPE, "/dashboard": "text/html"}.get(path, "application/json")
                assert path == "/" or headers["Content-Type"].startswith(kind)
        assert [node.ask("GET", path, port=node.health_port)[0] for path in ("/health", "/jobs")] == [200, 404]
        wait_until(lambda: bool(node.get("/status")["recent_events"]), "events in the status")
        status = node.get("/status")
        assert (status["form"], status["node_id"], status["role"]) == ("ringrift.status/2", "here", "leader")
        assert status["self"]["addresses"] == [f"127.0.0.1:{node.port}", f"127.0.0.1:{node.health_port}"]
        assert {"HTTP_WATCH", "SHARD_SYNC", "MODEL_SYNC"} <= status["daemons"].keys()
        assert node.order("/admin/sync", {"what": "all"})[1] == {"done": True, "files": 0, "nodes": [], "problems": []}

        assert node.ask("POST", "/admin/halt", {})[0] == 401
        assert node.ask("POST", "/admin/halt", {}, token="a-token-of-somebody")[0] == 401
        assert node.order("/admin/halt", {"reason": "a test"})[1]["changed"] is True
        assert node.order("/admin/daemons/JOB_REAPER/restart", {})[1]["state"] == "running"
        status_code, headers, _ = node.ask("POST", "/session", {"token": TOKEN})
        assert (status_code, f"ringrift_session_{node.port}=" in headers["Set-Cookie"]) == (200, True)
        halted = node.stream("0", "LOOP_HALTED")[-1][0]
        assert node.order("/admin/resume", {})[0] == 200
    with running(tmp_path) as node:
        assert "LOOP_HALTED" not in {kind for _, kind in node.stream(halted, "LOOP_RESUMED")}
        found = node.get("/events?types=LOOP_HALTED,LOOP_RESUMED")
        assert [row["type"] for row in found["events"]] == ["LOOP_HALTED", "LOOP_RESUMED"]
        assert node.get(f"/events?since={halted}")["gap"] is False


def test_python_selects_each_sync_strategy(tmp_path: Path, monkeypatch):
    with running(tmp_path) as node:
        monkeypatch.setenv("RINGRIFT_P2P_URL", f"http://127.0.0.1:{node.port}")
        monkeypatch.setenv("RINGRIFT_ADMIN_TOKEN", TOKEN)
        wait_until(lambda: node.get("/config/cluster")["writable"], "the initial settings")
        daemon = AutoSyncDaemon.get_instance()
        for strategy in SyncStrategy:
            asyncio.run(daemon.set_strategy(strategy))
            assert asyncio.run(daemon.get_strategy()) is strategy
        with pytest.raises(RulesError, match="ephemeral"):
            asyncio.run(SyncFacade().sync_models("models/canonical_hex8_2p.pth", "multicast"))
