"""A real Prometheus that scrapes the recorded metrics of a cluster."""

import json
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import yaml

from p2p.api.request_metrics import METRICS_TYPE
from tests.support.system.ports import free_port
from tests.support.system.prometheus_programs import require_program
from tests.support.system.urls import open_url
from tests.support.system.waiting import DEADLINE_S

JOB = "ringrift"
Target = Mapping[str, Any]  # as in static_configs


class RecordedMetrics(SimpleHTTPRequestHandler):
    """Answers with the files of a folder."""

    def guess_type(self, _path: object) -> str:
        """That of a node's answer."""
        return METRICS_TYPE

    def log_message(self, *_: object) -> None:
        """Say nothing."""


@contextmanager
def recorded_targets(folder: Path) -> Iterator[Sequence[Target]]:
    """A target for each file of a folder."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(RecordedMetrics, directory=str(folder)))
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    address = f"127.0.0.1:{server.server_address[1]}"
    try:
        yield [
            {"targets": [address], "labels": {"__metrics_path__": f"/{path.name}", "instance": path.stem}}
            for path in sorted(folder.iterdir())
        ]
    finally:
        server.shutdown()
        server.server_close()


class Prometheus:
    """What it is asked, at its HTTP API."""

    def __init__(self, url: str) -> None:
        self._url = url

    def get(self, path: str, **query: str) -> Any:
        """The data of an answer; an invalid query raises."""
        with open_url(f"{self._url}/api/v1/{path}?{urlencode(query)}", timeout=DEADLINE_S) as answer:
            return json.load(answer)["data"]

    def query(self, expression: str) -> list[Any]:
        """The series that an expression has now."""
        found = self.get("query", query=expression)
        assert isinstance(found["result"], list)
        return found["result"]


@contextmanager
def prometheus(folder: Path, targets: Sequence[Target], rules: Path) -> Iterator[Prometheus]:
    """A Prometheus that has scraped each target twice, as rates need it, and has evaluated the rules."""
    config = {
        "global": {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(rules)],
        "scrape_configs": [{"job_name": JOB, "static_configs": list(targets)}],
    }
    (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_port()}"
    command = [require_program("prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    command += [f"--web.listen-address={address}", "--log.level=warn"]
    with (folder / "log").open("w") as log:
        process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
    try:
        found = Prometheus(f"http://{address}")
        twice = f"count(count_over_time(ringrift_uptime_seconds[1m]) >= 2) == {len(targets)}"
        wait_for(process, lambda: found.query(twice), folder / "log")
        wait_for(process, lambda: all(it["health"] != "unknown" for it in rules_of(found)), folder / "log")
        yield found
    finally:
        process.terminate()
        process.wait(DEADLINE_S)


def rules_of(prometheus: Prometheus) -> list[Any]:
    """The rules with their state."""
    return [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]


def wait_for(process: "subprocess.Popen[bytes]", true: Callable[[], object], log: Path) -> None:
    """Ask again until it is true."""
    deadline = time.monotonic() + DEADLINE_S
    while True:
        try:
            if true():
                return
        except OSError:  # it does not listen yet
            pass
        assert process.poll() is None, log.read_text()
        assert time.monotonic() < deadline, log.read_text()
        time.sleep(0.1)
