"""Real nodes of one cluster on loopback, each a process; their status is read over HTTP."""

import http.client
import json
import os
import signal
import ssl
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import psutil

from p2p.local_cluster.certificate import ensure_certificate_files
from tests.support.system.ports import free_ports
from tests.support.system.waiting import DEADLINE_S, poll_interval

WAIT_S = 180.0
REQUEST_S = 5.0
SETTINGS = (
    "node.disk_floor_gb=0", "node.disable_local_tasks=true", "node.metrics_port=0", "node.health_port=0",
    "jobs.stop_seconds=1",
)  # fmt: skip
COMPUTES = "node.disable_local_tasks=false"
JsonResponse = dict[str, object]


class ProcessCluster:
    """Nodes by name; a port and the one after it belong to each."""

    def __init__(
        self,
        folder: Path,
        names: Sequence[str],
        settings: Sequence[str] = SETTINGS,
        module: Sequence[str] = ("-P", "-m", "p2p"),
    ) -> None:
        self.folder = folder
        self.settings = settings
        self.module = module
        self.ports = dict(zip(names, free_ports(len(names)), strict=True))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.frozen: set[str] = set()
        self.wait_s = WAIT_S
        self.trust: ssl.SSLContext | None = None  # verifies the certificate of the nodes; None: plain HTTP

    def use_tls(self) -> None:
        """Have all nodes that start from now on speak https, with one certificate."""
        cert, key = self.folder / "cluster.pem", self.folder / "cluster.key"
        ensure_certificate_files(cert, key, datetime.now(UTC))
        self.settings = (*self.settings, f"node.tls_cert={cert}", f"node.tls_key={key}")
        self.trust = ssl.create_default_context(cafile=str(cert))

    def start(
        self,
        name: str,
        peers: Sequence[str] = (),
        *own: str,
        module: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
    ) -> None:
        """A life of a node, which knows some others, with settings of its own; `environment` is added to ours."""
        words = [sys.executable, *(module or self.module), "--node-id", name, "--port", str(self.ports[name])]
        words += ["--data-dir", str(self.folder / name)]
        settings = {setting.partition("=")[0]: setting for setting in (*self.settings, *own)}
        words += [word for setting in settings.values() for word in ("--set", setting)]
        if peers:
            words += ["--peers", ",".join(f"127.0.0.1:{self.ports[peer]}" for peer in peers)]
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env={**os.environ, **(environment or {})}
            )

    def kill(self, name: str) -> None:
        """End a node as a power cut would, but for the disk."""
        self.processes[name].kill()
        self.processes.pop(name).wait()

    def stop(self, name: str) -> None:
        """End a node in good order."""
        self.processes[name].send_signal(signal.SIGTERM)
        self.wait_for_exit(name)

    def wait_for_exit(self, name: str) -> int:
        """Return a node's exit code. If it does not exit in time, it stays listed, so that `end` stops it."""
        self.processes[name].wait(WAIT_S)
        return self.processes.pop(name).returncode

    def freeze(self, name: str) -> None:
        """Stop a node and its children, as a machine that hangs: its connections stay, it says nothing."""
        node = psutil.Process(self.processes[name].pid)
        for process in (node, *node.children(recursive=True)):
            process.send_signal(signal.SIGSTOP)
        self.frozen.add(name)

    def unfreeze(self, name: str) -> None:
        """Let a node that stands still go on."""
        node = psutil.Process(self.processes[name].pid)
        for process in (*node.children(recursive=True), node):
            process.send_signal(signal.SIGCONT)
        self.frozen.discard(name)

    def command(self, *words: str, typed: str = "") -> "subprocess.CompletedProcess[str]":
        """What a person does in a terminal."""
        line = [sys.executable, "-P", "-m", "p2p", *words]
        return subprocess.run(line, input=typed, capture_output=True, text=True, timeout=WAIT_S, check=False)

    def request(self, name: str, method: str = "GET", path: str = "/status", body: object = None) -> JsonResponse:
        """A node's response, or {} without one. Tests poll with GET but send a write once, so it may take longer."""
        content = None if body is None else json.dumps(body)
        token = None if method == "GET" else os.environ.get("RINGRIFT_ADMIN_TOKEN")
        with (
            suppress(OSError, http.client.HTTPException, ValueError),
            closing(self.connection(name, REQUEST_S if method == "GET" else DEADLINE_S)) as connection,
        ):
            connection.request(method, path, content, {"Authorization": f"Bearer {token}"} if token else {})
            response: JsonResponse = json.loads(connection.getresponse().read())
            return response
        return {}

    def connection(self, name: str, timeout_s: float) -> http.client.HTTPConnection:
        """A connection to a node, not opened yet; an OSError if the node does not run."""
        if self.trust is None:
            return http.client.HTTPConnection("127.0.0.1", self.ports[name], timeout=timeout_s)
        return http.client.HTTPSConnection("127.0.0.1", self.ports[name], timeout=timeout_s, context=self.trust)

    def until(self, what: Callable[[Sequence[JsonResponse]], bool]) -> Sequence[JsonResponse]:
        """Wait until the statuses of all nodes that live are as they should be."""
        start = monotonic()
        while True:
            found = [self.request(name) for name in self.processes]
            if all(found) and what(found):
                return found
            waited_s = monotonic() - start
            assert waited_s < self.wait_s, [self.summarize_status(it) for it in found]
            sleep(poll_interval(waited_s))

    def summarize_status(self, status: JsonResponse) -> JsonResponse:
        """The part of a status that says where a node stands."""
        names = ("node_id", "role", "leader_id", "epoch", "voters", "seq", "health", "waits_for")
        return {name: status[name] for name in names if name in status}

    def end(self) -> None:
        """End all that live."""
        for name in list(self.frozen):
            self.unfreeze(name)
        for process in self.processes.values():
            process.send_signal(signal.SIGTERM)
        for process in self.processes.values():
            try:
                process.wait(WAIT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def is_converged(found: Sequence[JsonResponse]) -> bool:
    """Whether all say the same of their cluster, and one of them leads."""
    names = ("cluster_id", "leader_id", "epoch", "seq", "voters")
    same = {str([it.get(name) for name in names]) for it in found}
    roles = sorted(str(it.get("role")) for it in found)
    return len(same) == 1 and roles == ["follower"] * (len(found) - 1) + ["leader"]


def has_active_jobs(status: Mapping[str, Any]) -> bool:
    """Whether somebody has a job, as far as this node knows; jobs that are ended take a while to be given back."""
    return any(job["status"] in {"leased", "running"} for job in status.get("jobs", ()))
