"""Three real nodes, each started in its own checkout by a documented command, and a way to run snippets against them.

`fill_placeholders` makes the only changes to a snippet.
"""

import ast
import asyncio
import inspect
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping
from contextlib import chdir
from pathlib import Path
from typing import Any

import yaml

from managers.promotion.records import PromotionRequest
from p2p.cli.promotion.operations import promote
from ringrift_core.config.loading import load_settings
from ringrift_core.game.config_key import ConfigKey
from tests.conformance.snippets import Snippet, find_snippet
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.support.system.ports import free_ports
from tests.support.system.skips import skip_missing
from tests.support.system.waiting import wait_until
from tests.tidy import ROOT
from tests.unit.registry.nets import saved_net

OWNER, PEERS = "owner", ("gpu-node-1", "gpu-node-2")
NODES = (OWNER, *PEERS)
GAME, OTHER_GAME = "hex8_2p", "square8_2p"
START_LOOP, START_PEER = "master_loop.py --config", "p2p_orchestrator.py --node-id"
COMMAND_TIMEOUT_S = 600.0  # a whole gauntlet on a busy machine
UNFILLED = re.compile(r"localhost:\d{4}\b|--port \d{4}\b|\w@[\w-]+:|<[a-z_-]+>|\"/(?:etc|data)/")


class DocumentedCluster(ProcessCluster):
    """Snippets run in the owner's checkout. Only that node runs jobs, and only on request: its games are paused."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, ())
        ports = iter(free_ports(2 * len(NODES) + 1))
        self.ports = {name: next(ports) for name in NODES}
        self.health_ports = {name: next(ports) for name in NODES}
        self.metrics_port = next(ports)
        self.url = f"http://127.0.0.1:{self.ports[OWNER]}"
        self.checkout = folder / OWNER
        self._versions = dict.fromkeys((GAME, OTHER_GAME), 0)

    def start_nodes(self) -> None:
        """Start the loop, and have the two peers join it."""
        for name in NODES:
            create_checkout(self.folder / name)
        self._edit_settings()
        self.processes[OWNER] = self.spawn(find_snippet(START_LOOP), self.folder / f"{OWNER}.log")
        self.until(is_converged)
        for name in PEERS:
            self.processes[name] = self.spawn(find_snippet(START_PEER), self.folder / f"{name}.log", name)
        self.until(lambda statuses: is_converged(statuses) and all(is_complete(status) for status in statuses))

    def _edit_settings(self) -> None:
        path = self.checkout / "config/unified_loop.yaml"
        settings = yaml.safe_load(path.read_text())
        settings["configurations"].append({"board_type": "square8", "num_players": [2]})
        settings["paused_games"] = [GAME, OTHER_GAME]
        settings["training"] |= {"bootstrap_steps": 2, "steps": 2, "batch_size": 16, "precision": "fp32"}
        settings["evaluation"] |= {"games": 2, "games_max": 2, "anchors_max": 0}
        settings["node"] = {
            "node_id": OWNER,
            "cores": 1,
            "disk_floor_gb": 0,
            "port": self.ports[OWNER],
            "metrics_port": self.metrics_port,
            "health_port": self.health_ports[OWNER],
        }
        path.write_text(yaml.safe_dump(settings))

    def fill_placeholders(self, text: str, node: str = OWNER) -> str:
        """Replace the documents' hosts, ports, system paths and ellipsis with those of this cluster."""
        other_ports = f"--set node.metrics_port=0 --set node.health_port={self.health_ports[node]}"
        # In place of DNS. The last rule keeps an unexpected name on this cluster's ports too.
        routes = [f"{name}:8780:127.0.0.1:{self.health_ports[name]}" for name in PEERS]
        routes.append(f"::127.0.0.1:{self.health_ports[OWNER]}")
        values = {
            "localhost:8770": f"localhost:{self.ports[OWNER]}",
            "localhost:9090": f"localhost:{self.metrics_port}",
            '"http://$node:': "".join(f"--connect-to {route} " for route in routes) + '"http://$node:',
            "--node-id gpu-node-1": f"--node-id {node}",
            "--port 8770": f"--port {self.ports[node]} {other_ports}",
            "<coordinator_urls>": self.url,
            '"/data/games/': f'"{self.checkout}/games/',
            "ubuntu@gpu-node-1:/data/games/": f"{self.folder / PEERS[0]}/games/",
            "/etc/prometheus/rules": str(self.folder),
            "trigger_training(...)": 'trigger_training("hex8", 2)',
        }
        for placeholder, value in values.items():
            text = text.replace(placeholder, value)
        assert not UNFILLED.search(text), text
        return text

    def _shell_options(self, snippet: Snippet, node: str, variables: Mapping[str, str]) -> dict[str, Any]:
        require_tools(snippet.text)
        environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "RINGRIFT_P2P_URL": self.url,
            "RINGRIFT_DISABLE_LOCAL_TASKS": "false" if node == OWNER else "true",
            "no_proxy": "*",
            **variables,
        }
        arguments = ["bash", "-c", self.fill_placeholders(snippet.text, node)]
        return {"args": arguments, "env": environment, "stdin": subprocess.DEVNULL, "stderr": subprocess.STDOUT}

    def spawn(self, snippet: Snippet, log: Path, node: str = OWNER) -> "subprocess.Popen[bytes]":
        """Start a command that runs until it is stopped."""
        with log.open("wb") as output:
            return subprocess.Popen(**self._shell_options(snippet, node, {}), cwd=self.folder / node, stdout=output)

    def run_shell(self, snippet: Snippet, exit_code: int = 0, subfolder: str = "", **variables: str) -> str:
        """Run a command, check its exit code and return its output."""
        options = self._shell_options(snippet, OWNER, variables) | {"cwd": self.checkout / subfolder}
        result = subprocess.run(**options, stdout=subprocess.PIPE, text=True, timeout=COMMAND_TIMEOUT_S, check=False)
        assert result.returncode == exit_code, result.stdout
        return result.stdout

    def compile_python(self, snippet: Snippet) -> Any:
        """The code of a snippet, with top-level `await` as in `python -m asyncio`."""
        require_tools(snippet.text)
        return compile(self.fill_placeholders(snippet.text), "<snippet>", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)

    def run_python(self, snippet: Snippet, /, **variables: Any) -> dict[str, Any]:
        """Run a snippet in this process, given the variables that it uses without defining; returns all variables."""
        with chdir(self.checkout):
            result = eval(self.compile_python(snippet), variables)
            if inspect.iscoroutine(result):
                asyncio.run(result)
        return variables

    def write_net(self, path: str, game: str = GAME) -> str:
        """Save an untrained net with the next version number in the checkout; returns its digest."""
        self._versions[game] += 1
        net = saved_net(self.folder, self._versions[game], key=ConfigKey.parse(game))
        (self.checkout / path).parent.mkdir(exist_ok=True)
        net.path.replace(self.checkout / path)
        return net.sha256

    def add_champion(self, game: str = GAME) -> str:
        """Make a new net the champion on all nodes; returns its digest."""
        digest = self.write_net("champion.pth", game)
        settings = load_settings(overrides={"node.data_dir": str(self.checkout)}, environment={}).settings
        request = PromotionRequest.from_key(
            ConfigKey.parse(game), self.checkout / "champion.pth", force=True, reason="test setup"
        )
        assert asyncio.run(promote(settings, request, print)).promoted
        self.wait_for_champion(digest, game)
        return digest

    def wait_for_champion(self, digest: str, game: str = GAME) -> None:
        """Wait until a net is the champion and all nodes have installed it."""

        def is_installed() -> bool:
            status = self.request(OWNER)
            nodes = status.get("model_distribution", {}).get(digest, {}).get("nodes", ())
            return set(nodes) == set(NODES) and status["champions"][game]["sha256"] == digest

        wait_until(is_installed, lambda: (digest, self.request(OWNER).get("model_distribution")), poll_s=0.3)


def is_complete(status: Mapping[str, Any]) -> bool:
    """Whether a node sees both others, and all three vote."""
    return len(status.get("alive_peers", ())) == len(PEERS) and len(status["voters"]) == len(NODES)


def create_checkout(folder: Path) -> None:
    """Link this repository into a folder, with its own settings files and with the documents' `venv`."""
    shutil.copytree(ROOT / "config", folder / "config", ignore=shutil.ignore_patterns("distributed_hosts.yaml"))
    for name in ("app", "deploy", "managers", "p2p", "ringrift_core", "scripts"):
        (folder / name).symlink_to(ROOT / name)
    (folder / "venv").symlink_to(sys.prefix)


def require_tools(text: str) -> None:
    """Skip a test whose snippet needs a missing program; in CI, fail."""
    for tool in re.findall(r"\b(?:curl|jq|rsync)\b", text):
        if shutil.which(tool) is None:
            skip_missing(tool)
