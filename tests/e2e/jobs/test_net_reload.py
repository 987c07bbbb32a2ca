"""A real selfplay job changes its net while it runs: no game is lost, and a kill -9 leaves whole shards.

The node tells jobs that run through Slurm in the same way.
"""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime
from pathlib import Path
from time import sleep
from typing import Any

import pytest

from managers.jobs.local.launcher import JOB_COMMAND, SLURM_COMMAND
from managers.jobs.net_updater import repoint_symlink
from ringrift_core.commands.net import create_net_file
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import Shard, read_shard
from ringrift_core.selfplay.unfinished_games import claim_unfinished
from tests.support.system.slurm import SlurmCluster

GAME = "hex8_2p"
NETS = 3
KILLS = 4

Until = Callable[[str], dict[str, Any]]


def net(folder: Path, number: int) -> Path:
    """The file of a net, made when it is first asked for."""
    path = folder / f"{number}.pth"
    if not path.exists():
        create_net_file(path, GAME, "nano", number)
    return path


@contextmanager
def job(
    folder: Path, seed: int = 1, command: Sequence[str] = JOB_COMMAND
) -> Iterator[tuple["subprocess.Popen[str]", Until]]:
    """A running job, and a function that reads its reports up to one of a kind; the job plays with the linked net."""
    link = folder / "player.pth"
    if not link.exists():
        repoint_symlink(link, net(folder, 0))
    spec = SelfplaySpec(
        game=GAME, model=str(link), out=folder / "out", seed=seed, sims=2, slots=16, unfinished=folder / "left"
    )
    (folder / "spec.json").write_text(spec.model_dump_json())
    with subprocess.Popen([*command, str(folder / "spec.json")], stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None

        def until(event: str) -> dict[str, Any]:
            for line in process.stdout or ():
                report: dict[str, Any] = json.loads(line)
                if report["event"] == event:
                    return report
            raise AssertionError(f"the job has ended without a report {event!r}")

        try:
            yield process, until
        finally:
            process.kill()


def whole_shards(folder: Path) -> list[Shard]:
    """All shards of a job, each of them valid."""
    check = check_folder(folder / "out", datetime.now(UTC).timestamp())
    assert {verdict.fault for verdict in check.verdicts} == {None}
    return [read_shard(path) for path in list_shard_paths(folder / "out")]


@pytest.mark.parametrize("command", [JOB_COMMAND, SLURM_COMMAND], ids=["child", "slurm"])
def test_a_job_changes_its_net_twice_and_loses_no_game(tmp_path: Path, command: Sequence[str]):
    slurm = SlurmCluster(tmp_path / "slurm") if command is SLURM_COMMAND else nullcontext()
    with slurm, job(tmp_path, command=command) as (process, until):
        until("shard")
        digests = []
        for number in range(1, NETS):
            repoint_symlink(tmp_path / "player.pth", net(tmp_path, number))
            digests.append(until("net")["model"])
            before = until("progress")["games"]
            while until("progress")["games"] == before:  # a net is in a shard only once it has finished a game
                pass
        process.send_signal(signal.SIGTERM)
        done = until("done")
    shards = whole_shards(tmp_path)
    players = {shard.manifest.header.players[0].sha256 for shard in shards}
    assert players >= {digests[0]}
    assert len(players) == NETS
    written = [number for shard in shards for number in shard.columns.numbers.tolist()]
    assert len(written) == len(set(written)) == done["written_games"] == done["games"]
    left = claim_unfinished(tmp_path / "left", ConfigKey.parse(GAME), digests[-1:], datetime.now(UTC).timestamp())
    found = {*written, *left.numbers.tolist()}
    assert set(range(max(written))) <= found, "a game that ended had begun after these, so all of them have choices"


def test_a_job_that_is_killed_while_it_changes_its_net_leaves_whole_shards(tmp_path: Path):
    acknowledged = set()
    for kill in range(KILLS):
        with job(tmp_path, seed=kill) as (process, until):
            while not until("progress")["games"]:
                pass
            repoint_symlink(tmp_path / "player.pth", net(tmp_path, (kill + 1) % NETS))
            if kill % 2:
                acknowledged.add(until("shard")["name"])  # written for the change, which comes next
            else:
                sleep(0.2 * kill)
            os.kill(process.pid, signal.SIGKILL)
    assert acknowledged <= {path.name for path in list_shard_paths(tmp_path / "out")}
    assert whole_shards(tmp_path)
