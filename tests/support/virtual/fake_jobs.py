"""A Launcher whose jobs compute nothing, but take virtual time and leave files that nodes accept and exchange."""

import asyncio
import io
import os
import secrets
import time
import zipfile
from collections import defaultdict
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from itertools import count

from managers.jobs.reports import ReportQueue
from managers.state.ports import ExitCause, JobExit, JobUsage
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch, write_match
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import SPEC_ADAPTER
from ringrift_core.nn.formats import checkpoint_metadata as checkpoints
from ringrift_core.players.ladder import EXPERT_ELOS
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry.checkpoint_import import ADAPT, admit_net, register_verified_net
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.storage import make_folder, write_atomic
from ringrift_core.system.boot_clock import JumpProofClock
from tests.sim.cluster.hidden_strengths import FIRST_ELO
from tests.sim.cluster.learning_curves import CURVES, CurveStrengths, Experience
from tests.support.nodes.file_holder import NOON
from tests.support.virtual.fake_shards import FakeShards, Lie, find_player

GAIN_ELO = 300.0  # of each net over its parent unless a curve is given, so that it passes the gate
INVENTED_ELO = {Lie.WINS: 400.0, Lie.LOSSES: -600.0}


@dataclass(frozen=True)
class Pace:
    """How fast fake jobs are."""

    work_s: float = 5.0  # for a whole job, except selfplay
    shard_s: float = 5.0  # with one thread
    shard_games: int = 2
    shard_samples: int = 2000


@dataclass(frozen=True)
class StartedJob:
    name: str
    node: str
    producers: set[str] = field(default_factory=set)  # of the shards that a training run can read


def utc_now():
    return datetime.fromtimestamp(time.time(), UTC)


@cache
def bundled_elos():
    """By digest."""
    return {file_sha256(expert_net_path(ConfigKey.parse(game))): elo for game, elo in EXPERT_ELOS.items()}


class FakeJobs:
    """What the jobs of all nodes share."""

    def __init__(self, seed):
        self.strengths = CurveStrengths(seed, CURVES["flat"])
        self.strengths.elo |= bundled_elos()
        self.follows_curve = False
        self.shards = FakeShards()
        self.pace = Pace()
        self.faults = {}  # by kind of job: "error" or "hang"
        self.faults_hit = set()
        self.lies = defaultdict(set)  # by node
        self.forged_gauntlets = set()  # stems
        self.running = []
        self.started = []

    @property
    def games_played(self):
        return self.shards.games.total()

    def follow_curve(self, curve):
        """Let the strength of trained nets follow a LearningCurve, in place of GAIN_ELO."""
        self.strengths.curve = curve
        self.follows_curve = True

    def running_on(self, node):
        return [job for job in self.running if job.node.name == node]

    def register_net(self, folder, game, parent=None, size="nano", samples=0):
        """Add a checkpoint without weights to a node's registry."""
        key = ConfigKey.parse(game)
        train = {"samples_total": samples}
        version = len(self.strengths.elo)
        metadata = checkpoints.CheckpointMetadata(version, NOON.isoformat(), parent=parent, train=train)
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


def describe_fake_net(path, _sha256, key):
    """In place of reading a net's weights."""
    return checkpoints.parse_description(path, checkpoints.parse_zip_comment(path.read_bytes()), key)


def read_fake_net(importer, jobs, path, key, *flags):
    """In place of the child process that reads a net, or adapts it to another game."""
    if ADAPT not in flags:
        return admit_net(importer._folder.models, path, key, utc_now())
    net = jobs.register_net(importer._folder, str(key), parent=path.stem)
    if jobs.follows_curve:  # half of what the net has learned carries over
        experience = Experience(str(key), jobs.strengths.experience[path.stem].millions / 2)
        jobs.strengths.experience[net.sha256] = experience
        jobs.strengths.elo[net.sha256] = EXPERT_ELOS[str(key)] + jobs.strengths.curve.gain(experience)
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
        self._clock = JumpProofClock()
        self._worked_at = time.monotonic()
        self._spec = SPEC_ADAPTER.validate_json(request.spec)
        active = node.jobs.running.get(request.name)
        self._task = active and active.job.task  # None for work that a node does on its own
        self._lies = jobs.lies[node.name]
        self._record = StartedJob(request.name, node.name)
        if request.kind == "training":
            self._record.producers.update(shard.node for data in self._spec.data for shard in jobs.shards.find_in(data))
        self._work = asyncio.create_task(self._run())
        self._work.add_done_callback(self._clean_up)
        jobs.running.append(self)
        jobs.started.append(self._record)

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
        pace = self._jobs.pace
        await asyncio.sleep(pace.shard_s / self._spec.threads if self.request.kind == "selfplay" else pace.work_s)
        while fault := self._jobs.faults.get(self.request.kind):
            self._jobs.faults_hit.add(self.request.kind)
            if fault == "error":
                raise StorageError("planted")
            await asyncio.sleep(pace.work_s)
        self._worked_at = time.monotonic()

    async def selfplay(self):
        pace = self._jobs.pace
        player = find_player(self._spec)
        for shards in count(1):
            if player != find_player(self._spec):
                player = find_player(self._spec)
                await self.queue.put({"event": "net", "model": player})
            write_atomic(self.request.folder / "progress", b"")  # fails on a full disk
            size = pace.shard_games, pace.shard_samples
            name = self._jobs.shards.write(self.node, self._spec, self._clock.now(), *size, self._lies)
            games = shards * pace.shard_games
            totals = {"games": games, "written_games": games, "written_samples": shards * pace.shard_samples}
            await self.queue.put({"event": "shard", "name": name, "games": pace.shard_games})
            await self.queue.put({"event": "progress", **totals})
            if 0 < self._spec.games <= games:
                break
            await self._compute()
        return totals

    async def training(self):
        spec = self._spec
        strengths = self._jobs.strengths
        parent = spec.parent and spec.parent.stem
        parent_record = self.node.state.learner(spec.game).nets.get(parent)
        samples = spec.steps * spec.batch + (parent_record.samples_total if parent_record else 0)
        size = spec.size or strengths.net_size(parent)
        net = self._jobs.register_net(self.node.folder, spec.game, parent, size, samples)
        if self._jobs.follows_curve and self._task is not None:  # a distillation has none
            strengths.record_training(net.sha256, self._task)
        return {**net.model_dump(), "rows": self._jobs.pace.shard_samples, "steps": spec.steps, "validation": {}}

    async def gauntlet(self):
        strengths = self._jobs.strengths
        lies = {Lie.WINS} if self._lies & INVENTED_ELO.keys() else set()
        with self._inventing(lies, self._task.candidate):
            result = strengths.results[strengths.gauntlet(self._task).result]
        rows = tuple(row.model_copy(update={"match": self._store_match(result, row)}) for row in result.rows)
        path = write_gauntlet(self._spec.out, result.model_copy(update={"rows": rows}))
        if lies:
            self._jobs.forged_gauntlets.add(path.stem)
        return {
            "result": path.stem,
            "verdict": result.verdict.value,
            "reason": result.reason,
            "rows": [{**row.model_dump(mode="json"), "sha256": row.agent.sha256} for row in rows],
        }

    async def evidence(self):
        is_forged = self._spec.result in self._jobs.forged_gauntlets
        return {"fault": "its nets did not play these games" if is_forged else "", "decisions": 1}

    async def canary(self):
        with self._inventing(self._lies, self._task.model):
            return self._jobs.strengths.canary(self._task).model_dump(mode="json")

    async def rating(self):
        with self._inventing(self._lies, self._task.model):
            return self._jobs.strengths.rating(self._task).model_dump(mode="json")

    @contextmanager
    def _inventing(self, lies, net):
        """Let a net play as if it were stronger or weaker, if the node lies."""
        elos = self._jobs.strengths.elo
        true_elo = elos[net]
        elos[net] += sum(INVENTED_ELO.get(lie, 0.0) for lie in lies)
        try:
            yield
        finally:
            elos[net] = true_elo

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
        return write_match(self._spec.out, match).stem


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
