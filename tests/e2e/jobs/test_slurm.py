"""Jobs through a real Slurm; tests/soak/slurm_loop.py has a whole loop, with faults."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from time import monotonic, sleep

import psutil

from managers.jobs.slurm_job import slurm_unavailable_reason
from ringrift_core.selfplay.shard_io import read_shard
from tests.support.system.slurm import SlurmCluster, run_command
from tests.support.system.waiting import DEADLINE_S
from tests.tidy import ROOT

COMMAND = [sys.executable, "-P", "-m", "managers.jobs.slurm_job"]
NOTICE_LINES = re.findall("sbatch --signal.*", (ROOT / "docs" / "guide" / "service.md").read_text())
NODE = f"""#!{sys.executable}
import asyncio, os, pathlib, subprocess, types
from p2p.node.shutdown_signals import ShutdownState, preemption_signals, handle_stop_signals
async def main():
    display = types.SimpleNamespace(show_message=print)
    with handle_stop_signals(stop := ShutdownState(), display, preemption_signals(os.environ)):
        child = subprocess.Popen(["sleep", "100"])
        pathlib.Path("ready").touch()
        await stop.requested.wait()
        await asyncio.sleep(0.3)
        pathlib.Path("new").write_text(f"taken away: {{stop.is_preempted(spot=False)}}, child: {{child.poll()}}")
        os.rename("new", "notice")
        child.kill()
asyncio.run(main())
"""


def spec_of(folder: Path, games: int) -> Path:
    """The spec of a selfplay job."""
    job = folder / f"job-{games}"
    job.mkdir()
    spec = {"kind": "selfplay", "game": "hex8_2p", "model": "heuristic", "out": str(job / "out"), "seed": 1, "sims": 0}
    (job / "spec.json").write_text(json.dumps({**spec, "games": games}))
    return job / "spec.json"


def test_a_job_runs_through_slurm_and_ends_when_it_is_told_to(tmp_path: Path):
    with SlurmCluster(tmp_path / "slurm"):
        spec = spec_of(tmp_path, 20)
        done = subprocess.run([*COMMAND, "--time=5", str(spec)], capture_output=True, text=True, check=True)
        reports = [json.loads(line) for line in done.stdout.splitlines()]
        shards = [read_shard(path) for path in (spec.parent / "out").glob("*.npz")]
        assert reports[-1]["event"] == "done"
        assert sum(len(shard.game_ids()) for shard in shards) == reports[-1]["written_games"] == 20
        assert [path.name for path in spec.parent.iterdir() if path.is_file()] == ["spec.json"]

        assert slurm_unavailable_reason() == ""
        refused = subprocess.run([*COMMAND, "--partition=none", str(spec)], capture_output=True, text=True, check=False)
        assert refused.returncode == 2
        assert "invalid partition" in refused.stderr

        endless = subprocess.Popen([*COMMAND, str(spec_of(tmp_path, 0))], stdout=subprocess.PIPE, text=True)
        assert endless.stdout is not None
        while json.loads(endless.stdout.readline())["event"] != "progress":
            pass
        endless.send_signal(signal.SIGTERM)
        said, _ = endless.communicate(timeout=DEADLINE_S)
        assert endless.returncode == 0
        assert json.loads(said.splitlines()[-1])["event"] == "done"
        assert run_command("squeue", "-h", "--me", "-t", "RUNNING,PENDING") == ""

        impatient = (
            "from managers.jobs import slurm_channel as files, slurm_job as it\n"
            "it.QUERY_S = files.WATCH_S = 1; files.ORPHAN_MINUTES = 0.1; it.main()"
        )
        spec = spec_of(tmp_path / "slurm", 0)
        lost = subprocess.Popen([sys.executable, "-P", "-c", impatient, str(spec)], stdout=subprocess.PIPE, text=True)
        assert lost.stdout is not None
        while json.loads(lost.stdout.readline())["event"] != "progress":
            pass
        lost.kill()  # as a power cut does, which leaves nobody to cancel the job
        lost.communicate()
        until = monotonic() + 60
        while not any(it.read_text() for it in spec.parent.glob("slurm-*.end")):
            assert monotonic() < until, "a job whose node is lost goes on"
            sleep(0.5)
        sleep(2)  # for what looks once a second
        left = [" ".join(it.info["cmdline"] or ()) for it in psutil.process_iter(["cmdline"])]
        assert not [it for it in left if "slurm_script" in it and str(tmp_path) in it]

        assert len(NOTICE_LINES) == 2
        for number, line in enumerate(NOTICE_LINES):
            assert_notice_reaches_only_the_node(line, tmp_path / f"notice-{number}")


def assert_notice_reaches_only_the_node(line: str, folder: Path) -> None:
    """Submit a line of the guide, and have Slurm send the notice now, to the processes that the line asks for."""
    folder.mkdir()
    (folder / "ringrift-p2p").write_text(NODE)
    (folder / "ringrift-p2p").chmod(0o755)
    submit = line.replace("sbatch", "sbatch --parsable --time=5").replace("ringrift-p2p", "./ringrift-p2p")
    job = subprocess.run(submit, shell=True, cwd=folder, capture_output=True, text=True, check=True).stdout.strip()
    until = monotonic() + 120
    for awaited in ("ready", "notice"):
        while not (folder / awaited).exists():
            assert monotonic() < until, [it.read_text() for it in folder.glob("slurm-*.out")]
            sleep(0.1)
        run_command("scancel", "--signal=USR1", *(["--batch"] if "B:" in line else []), job, check=False)
    assert (folder / "notice").read_text() == "taken away: True, child: None"
