"""Runs the commands of the training guide, with a tiny experiment and a restart without a node."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

from tests.support.nodes.experiment_node import experiment_node
from tests.support.system.waiting import wait_until

GUIDE = Path(__file__).parents[3] / "docs/guide/training.md"
TINY = " --seeds 3 --steps 2 --games 2 --sims 0 --share 100%"


def test_three_commands_lead_to_a_verdict(tmp_path):
    def run(command, code=0):
        words = [sys.executable, "-c", "from p2p.cli.main import main; main()", *shlex.split(command)[1:]]
        result = subprocess.run(words, cwd=tmp_path / "a", capture_output=True, text=True, check=False)
        assert result.returncode == code, result.stderr
        return result.stdout + result.stderr

    plan, start, wait = re.findall("^    (ringrift .*)", GUIDE.read_text(), re.MULTILINE)
    with experiment_node(tmp_path) as cluster:
        probe = {"variants": [{"learning_rate": 0.1}], "dry_run": True}
        wait_until(lambda: "plan" in cluster.request("a", "POST", "/admin/experiments", probe))  # the games are counted
        assert "Smallest detectable difference: about" in run(plan)
        assert wait in run(start + TINY)
        cluster.kill("a")
        assert "training.learning_rate=0.003 against the base (0.002) is undecided" in run(wait)
    assert "not shown to be better" in run("ringrift experiment adopt 1", code=2)
    assert not list((tmp_path / "a/models").rglob("*.pth"))
    assert not list((tmp_path / "a/data/results").rglob("*.json"))
