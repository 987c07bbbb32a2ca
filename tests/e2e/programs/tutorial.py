"""Runs the commands of docs/tutorial.md in the current folder, whose `out/demo` has a champion.

The caller substitutes for `make demo`, and the test environment for the two commands that set up Python. The server
takes a free port instead of 8760.
"""

import json
import re
import shlex
import subprocess
from io import StringIO
from pathlib import Path
from unittest.mock import patch

from benchmarks.serve_process import ServeProcess
from tests.support.system.cli_runner import run_cli
from tests.tidy import ROOT

PAGE = ROOT / "docs/tutorial.md"
SUBSTITUTED = ("make demo", ". .venv/bin/activate", "pip install -e '.[export]'")


def run_tutorial(champion_sha256: str) -> None:
    page = PAGE.read_text("utf-8")
    lines = re.findall(r"(?m)^ {4}(\S.*)", page)
    assert set(SUBSTITUTED) <= set(lines)
    *commands, serve, curl = (shlex.split(line) for line in lines if line not in SUBSTITUTED)
    moves = re.findall(r"Type `(.+?)`", page)

    outputs = {}
    for program, *arguments in commands:
        assert program == "ringrift"
        with patch("sys.stdin", StringIO("\n".join([*moves, "?", "quit", ""]))):
            result = run_cli(*arguments)
        assert result.returncode == 0, result
        outputs[arguments[0]] = result.stdout
    assert re.search("Seat 1 places.*Seat 1 moves.*Seat 2 ", outputs["play"], re.DOTALL), outputs["play"]
    assert list(Path("out/restored/models").rglob("*.pth"))
    assert champion_sha256 in Path("out/run.html").read_text("utf-8")
    assert champion_sha256.encode() in Path("out/champion.onnx").read_bytes()

    assert serve[:2] == ["ringrift", "serve"]
    with ServeProcess(*serve[2:]) as server:
        command = [word.replace("localhost:8760", server.url) for word in curl]
        assert command != curl
        response = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    assert response["player"]["sha256"] == champion_sha256
    assert response["ply"]["text"]
    assert len(response["chances"]) == 2
