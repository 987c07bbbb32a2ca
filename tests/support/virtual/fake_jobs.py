"""A Launcher whose jobs compute nothing, but take virtual time and leave files that nodes accept and exchange."""

import asyncio
import io
import json
import os
import secrets
import time
import zipfile
from contextlib import AbstractAsyncContextManager
from datetime import UTC, datetime
from itertools import count
from pathlib import Path

from managers.jobs.multiprocess_selfplay import PROCESS_SEPARATOR
from managers.jobs.reports import ReportQueue
from managers.state.ports import ExitCause, JobExit, JobUsage
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch, write_match
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats import checkpoint_metadata as checkpoints
from ringrift_core.registry.checkpoint_import import register_verified_net
from ringrift_core.storage import make_folder, write_atomic
from tests.sim.cluster.hidden_strengths import FIRST_ELO, HiddenStrengths
from tests.support.nodes.file_holder import NOON, write_fake_shard

WORK_S = 5.0  # for one shard, or for a whole job of another kind
SHARD_GAMES = 2  # as in `write_fake_shard`
SHARD_SAMPLES = 2000
GAIN_ELO = 300.0  # of each net over its parent, so that it passes the gate


def utc_now():
    return datetime.fromtimestamp(time.time(), UTC)


def read_fake_net(importer, path, key, *_flags):
    """In place of the child process that reads a net's weights."""
    return register_verified_net(importer._folder.models, path, key, utc_now(), lambda _: True)


class FakeJobs:
    """What the jobs of all nodes share."""

    def __init__(self, seed):
        self.strengths = HiddenStrengths(seed)
        self.faults = {}  # by kind of job: "error" or "hang"
        self.faults_hit = set()
        self.running = []
        self.games_played = 0

    def running_on(self, node):
        return [job for job in self.running if job.node.name == node]

    def register_net(self, folder, game, parent=None, size="nano"):
        """Add a checkpoint without weights to a node's registry."""
        key = ConfigKey.parse(game)
        metadata = checkpoints.CheckpointMetadata(len(self.strengths.elo), NOON.isoformat(), parent=parent)
        fields = checkpoints.description_to_dict(checkpoints.CheckpointDescription(key, size, metadata, 1))
        content = io.BytesIO()
        with zipfile.ZipFile(content, "w") as archive:
            archive.writestr(zipfile.ZipInfo("net/data.pkl"), secrets.token_bytes(1000))
        path = folder.models / "trained.pth"
        make_folder(folder.models)
        write_atomic(path, checkpoints.add_zip_comment(content.getvalue(), fields))
        net = register_verified_net(folder.models, path, key, utc_now(), lambda _: True, moves=True)
        self.strengths.elo[net.sha256] = self.strengths.elo.get(parent, FIRST_ELO) + GAIN_ELO
        return net


class FakeJob:
    """A JobProcess. Each kind of job is the method of that name, and returns the `done` report."""

    def __init__(self, jobs, node, request):
        self.name = request.name
        self.pid = os.getpid()
        self.node = node
        self.request = request
        self.queue = ReportQueue()
        self._jobs = jobs
        self._worked_at = time.monotonic()
        self._spec = json.loads(request.spec)
        active = node.jobs.running.get(request.name.partition(PROCESS_SEPARATOR)[0])
        self._task = active and active.job.task  # None for work that a node does on its own
        self._work = asyncio.create_task(self._run())
        self._work.add_done_callback(self._clean_up)
        jobs.running.append(self)

    async def reports(self):
        while (report := await self.queue.get()) is not None:
            yield report

    async def wait(self):
        await asyncio.wait([self._work])
        return JobExit(ExitCause.STOPPED, 0, None, "", 0.0) if self._work.cancelled() else self._work.result()

    async def stop(self, _grace_s):
        self._work.cancel()
        await self.wait()

    def usage(self):
        return JobUsage(0, 0.0, time.monotonic() - self._worked_at)

    def _clean_up(self, _work):
        self._jobs.running.remove(self)
        self.queue.close()

    async def _run(self):
        try:
            await self._compute()
            done = await getattr(self, self.request.kind)()
        except StorageError as error:
            return JobExit(ExitCause.FAILED, 2, None, str(error), 0.0)
        await self.queue.put({"event": "done", **done})
        return JobExit(ExitCause.DONE, 0, None, "", 0.0)

    async def _compute(self):
        await asyncio.sleep(WORK_S)
        while fault := self._jobs.faults.get(self.request.kind):
            self._jobs.faults_hit.add(self.request.kind)
            if fault == "error":
                raise StorageError("planted")
            await asyncio.sleep(WORK_S)
        self._worked_at = time.monotonic()

    async def selfplay(self):
        game = self._spec["game"]
        for shards in count(1):
            write_atomic(self.request.folder / "progress", b"")  # fails on a full disk
            hour = (utc_now() - NOON).total_seconds() / 3600
            folder = self.node.folder.shards(game)
            shard = write_fake_shard(folder, secrets.token_bytes(1000), hour=hour, rows=SHARD_SAMPLES, game=game)
            if not asyncio.get_running_loop().is_killed:
                self._jobs.games_played += SHARD_GAMES
            games = shards * SHARD_GAMES
            totals = {"games": games, "written_games": games, "written_samples": shards * SHARD_SAMPLES}
            await self.queue.put({"event": "shard", "name": f"{shard.stem}.npz", "games": SHARD_GAMES})
            await self.queue.put({"event": "progress", **totals})
            if 0 < self._spec["games"] <= games:
                break
            await self._compute()
        return totals

    async def training(self):
        parent = self._spec["parent"] and Path(self._spec["parent"]).stem
        net = self._jobs.register_net(self.node.folder, self._spec["game"], parent, self._spec["size"] or "nano")
        return {**net.model_dump(), "rows": SHARD_SAMPLES, "steps": 1, "validation": {}}

    async def gauntlet(self):
        strengths = self._jobs.strengths
        result = strengths.results[strengths.gauntlet(self._task).result]
        rows = tuple(row.model_copy(update={"match": self._store_match(result, row)}) for row in result.rows)
        path = write_gauntlet(Path(self._spec["out"]), result.model_copy(update={"rows": rows}))
        return {
            "result": path.stem,
            "verdict": result.verdict.value,
            "reason": result.reason,
            "rows": [{**row.model_dump(mode="json"), "sha256": row.agent.sha256} for row in rows],
            "ratings": [],
        }

    async def evidence(self):
        return {"fault": "", "decisions": 1}

    async def canary(self):
        return self._jobs.strengths.canary(self._task).model_dump(mode="json")

    async def rating(self):
        return self._jobs.strengths.rating(self._task).model_dump(mode="json")

    def _store_match(self, result, row):
        """A match of one block, since the leader fetches the matches of a gauntlet."""
        players = ConfigKey.parse(result.config_key).players
        ending = {"winner": 0, "ranks": tuple(range(1, players + 1)), "reason": "fake", "plies": 1, "decisions": ()}
        match = StoredMatch(
            config_key=result.config_key,
            agents=(result.candidate, *[row.agent] * (players - 1)),
            book=None,
            seed=result.seed,
            purpose="gauntlet",
            created_at=NOON,
            games=tuple(StoredGame(opening=0, rotation=seat, **ending) for seat in range(players)),
        )
        return write_match(Path(self._spec["out"]), match).stem


class FakeLauncher(AbstractAsyncContextManager):
    """In place of a node's LocalLauncher."""

    def __init__(self, jobs, get_node):
        self._jobs = jobs
        self._get_node = get_node

    async def __aexit__(self, *_):
        """Jobs end with the event loop of their node."""

    async def start(self, request):
        return FakeJob(self._jobs, self._get_node(), request)

    async def sweep(self):
        return []
