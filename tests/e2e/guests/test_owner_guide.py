"""Runs the commands of docs/guide/stronger-players.md with real nodes and a fake Vast.ai on loopback.

No node computes, so the champions that are served at the end are still the bundled nets. On loopback the
machines can call the owner; tests/deploy/test_tunnels.py rents from behind NAT.
"""

import asyncio
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from benchmarks.web_game_requests import WebGame
from managers.machine.node_folder import NodeFolder
from managers.rental.ledger_storage import read_ledger
from ringrift_core.game import Game
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.clouds.market import Host
from tests.clouds.provider_server import KEY
from tests.e2e.programs.loopback_rental import PROGRAM, SETTINGS
from tests.soak.rented_budget import ComputingMachines, SelfEndingHosts
from tests.support.nodes.forked_serve import ForkedServeProcess
from tests.support.system.waiting import DEADLINE_S, wait_until
from tests.tidy import ROOT

GUIDE = ROOT / "docs/guide/stronger-players.md"
# The test's environment replaces these.
INSTALLATION = ["deploy/install_programs.sh .venv --editable .", ". .venv/bin/activate"]
DATA = Path("data")
SERVER_FOLDER = "/srv/champions"


def test_the_guide_leads_from_a_budget_to_moves_in_the_web_game(tmp_path, monkeypatch):
    async def run():
        hosts = [Host(f"host-{number}") for number in range(4)]
        async with ComputingMachines(tmp_path, hosts, "vast", SelfEndingHosts()) as cloud:
            cloud.program = (*PROGRAM, "run-node")
            use_loopback(cloud, monkeypatch)
            commands = read_commands(monkeypatch)
            await asyncio.to_thread(follow_guide, commands, cloud)

    monkeypatch.chdir(tmp_path)
    asyncio.run(run())


def use_loopback(cloud, monkeypatch):
    """Keep all nodes and provider calls on this machine, and shorten the rental's waits."""
    settings = {
        "node.host": "127.0.0.1", "node.metrics_port": 0, "node.health_port": 0,
        "node.disable_local_tasks": True, "node.disk_floor_gb": 0,
        "rental.vast_url": cloud.url, "rental.runpod_url": cloud.url, "rental.source": f"{cloud.url}/unused.tar",
        "rental.check_seconds": 1, "rental.lag_seconds": 8, "rental.proof_seconds": 1, "rental.drain_minutes": 0.1,
    }  # fmt: skip
    monkeypatch.setenv(SETTINGS, json.dumps(settings))
    monkeypatch.setenv("RINGRIFT_P2P_PORT", str(cloud.places.owner["port"]))
    monkeypatch.setenv("PYTHONPATH", str(ROOT), prepend=os.pathsep)
    monkeypatch.delenv("RUNPOD_API_KEY", raising=False)


def read_commands(monkeypatch):
    """Set the variables that the guide exports, and return the arguments of its `ringrift` commands."""
    lines = re.findall(r"(?m)^ {4}(\S.*)", GUIDE.read_text("utf-8"))
    assert lines[: len(INSTALLATION)] == INSTALLATION
    commands = []
    for line in lines[len(INSTALLATION) :]:
        program, *arguments = shlex.split(line, comments=True)
        if program == "export":
            monkeypatch.setenv(arguments[0].removesuffix("=..."), KEY)
        elif program != "rsync":  # `check_served_moves` copies the folder instead
            assert program == "ringrift"
            assert {str(DATA), SERVER_FOLDER} & set(arguments), (
                "without a folder, a command would call the default port"
            )
            commands.append(arguments)
    return commands


def follow_guide(commands, cloud):
    market = cloud.market
    rent, status, report, add_budget, end_all, backup, publish, serve = commands

    assert "blocked:" not in run_command([*rent, "--dry-run"])
    assert not market.every
    assert "destroyed itself" in run_command(["rent", "--trial", "--data-dir", str(DATA)])
    assert not market.existing()

    cloud.starts_nodes = False  # The trial has shown that machines join, and their nodes cost CPU time.
    with run_until_ctrl_c(rent) as wait_for:
        wait_for(lambda: len(market.existing()) == 2)
        wait_for(lambda: len(list(DATA.glob("models/canonical_*.pth"))) == len(CONFIG_KEYS))
        assert read_owner_ledger().unspent_dollars == pytest.approx(50, abs=1)

        for summary in (run_command(status), run_command(report)):
            assert "of $50.00 spent" in summary
            assert "Next step" in summary
            assert summary.count("not tested yet") == len(CONFIG_KEYS)
        assert Path("night.html").exists()

        run_command(add_budget)
        assert read_owner_ledger().unspent_dollars == pytest.approx(20, abs=1)
        run_command(end_all)
        assert not market.existing()
        # Long lines are wrapped, so compare without whitespace.
        suggestion = "".join(f"ringrift rent --data-dir {DATA.absolute()} --budget DOLLARS".split())
        assert suggestion in "".join(run_command(status).split())
        run_command(backup)

    assert suggestion in "".join(run_command(report).split())
    run_command(publish)
    check_served_moves(serve, shutil.copytree(publish[1], "copy"))


def check_served_moves(arguments, copy):
    assert arguments == ["serve", "--follow", SERVER_FOLDER]
    with ForkedServeProcess("--follow", os.path.abspath(copy), "--workers", "1") as server:
        code, response = server.ask("/ai/move", WebGame(Game.start("hex8_2p")).build_request(9))
        assert server.ask("/players")[1]["games"]["hex8_2p"]["champion"]["vs_bundled"]["games"] == 0
    assert code == 200
    assert response["move"]
    assert response["nn_model_id"] == "expert-v3"


def run_command(arguments):
    result = subprocess.run([*PROGRAM, *arguments], capture_output=True, text=True, check=False, timeout=2 * DEADLINE_S)
    print(f"$ ringrift {shlex.join(arguments)}\n{result.stderr}{result.stdout}")
    assert result.returncode == 0
    return result.stdout


@contextmanager
def run_until_ctrl_c(arguments):
    """Run a command beside the block. Yield a function that waits for a condition, and fails if the command exits."""
    with subprocess.Popen([*PROGRAM, *arguments]) as process:
        try:
            yield lambda condition: wait_until(condition, process=process)
            process.send_signal(signal.SIGINT)
            assert process.wait(DEADLINE_S) == 128 + signal.SIGINT
        finally:
            process.kill()


def read_owner_ledger():
    return read_ledger(NodeFolder(DATA).rental)
