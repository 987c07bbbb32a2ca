"""The one builder of cluster states: a replicated state that tests send commands to, and the payloads of the commands.

Every command is serialized and applied by the state machine, as in consensus. No state is made by hand.

    a job:  enqueue -> lease or start_job -> complete or fail_job
    a net:  train_net, or add_candidate -> finish_gauntlet -> promote; train_and_gate and add_champion combine steps
"""

from typing import Any

from managers.deciders.decision import Decision
from managers.state import commands as asked
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.migrations.old_ratings import replace_ratings
from managers.state.records.jobs import Job
from managers.state.records.ladder_ratings import RatingOutcome
from managers.state.records.learners import Learner, SelfplayCount
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.settings import SettingsChangeSource
from managers.state.records.tasks import (
    AgentRating,
    CanaryBlocks,
    CanaryOutcome,
    CanaryTask,
    GauntletMatchup,
    GauntletOptions,
    GauntletOutcome,
    GauntletTask,
    JobOutcome,
    SelfplayOutcome,
    SelfplayTask,
    Task,
    TrainingOutcome,
    TrainingTask,
)
from managers.state.records.tokens import GUEST_NAME
from managers.state.state_machine import StateMachine
from ringrift_core.evaluation.confidence_intervals import clopper_pearson
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import list_rated_experts

GAME, OTHER_GAME, GAME_OF_THREE = "hex8_2p", "square8_2p", "square8_3p"
BUNDLED_NAME = list_rated_experts(GAME)[-1]
KEY = ConfigKey.parse(GAME)
NETS = tuple(letter * 64 for letter in "abcdef")
A, B, C = NETS[:3]
HEURISTIC = f"{0xABC:064x}"  # the digest of the frozen player
NODE = "here"  # the node of `alone()`
START = 1_000_000.0  # seconds: the clock of a new cluster
INVITED_PREFIX = "guest.00"
GATE = GauntletOptions()
SAMPLES = 1000  # that a training knows of unless a test says so
TRAINING_TICKS, GAUNTLET_TICKS = 60, 120  # how long these jobs take unless a test says so


def origin_from_name(node: str) -> NodeTrustOrigin:
    """The origin with which tests let a node join unless they give another."""
    if not GUEST_NAME.fullmatch(node):
        return NodeTrustOrigin.OWN
    return NodeTrustOrigin.INVITED if node.startswith(INVITED_PREFIX) else NodeTrustOrigin.RENTED


class StateBuilder:
    """A state, the clock of those who ask, and their running numbers.

    `node` does the work unless a call names another node. The clock advances by `tick_s` with each command.
    """

    def __init__(self, node: str = "n1", tick_s: float = 0.0) -> None:
        self.machine = StateMachine()
        self.state = ClusterState()
        self.node = node
        self.now = START
        self.tick_s = tick_s
        self.sequences: dict[str, int] = {}
        self.results: list[CommandResult] = []  # of the commands that were accepted

    def submit(
        self, body: asked.CommandPayload, client: str = "a", epoch: int | None = None, after_s: float | None = None
    ) -> CommandResult:
        """One command with the client's next number, whatever its answer."""
        self.advance(self.tick_s if after_s is None else after_s)
        self.sequences[client] = self.sequences.get(client, 0) + 1
        command = self.command(body, client, self.sequences[client])
        return self.send(command.model_copy(update={"epoch": epoch}))

    def send(self, command: asked.CommandEnvelope) -> CommandResult:
        """One command as it is."""
        self.state, result = self.machine.apply(self.state, asked.encode(command))
        if result.accepted:
            self.results.append(result)
            self._keep_old_ratings(command.body)
        return result

    def _keep_old_ratings(self, body: asked.CommandPayload) -> None:
        """Ratings on the old scale come only from migrated states, so put them there as a migration would."""
        if isinstance(body, asked.Complete) and getattr(body.outcome, "ratings", ()):
            job = self.state.jobs.finished[body.job]
            learner = replace_ratings(
                self.state.learner(job.game), body.outcome.ratings, job.task.search, self.state.now
            )
            self.state = self.state.model_copy(update={"learners": {**self.state.learners, job.game: learner}})

    def command(self, body: asked.CommandPayload, client: str, sequence: int) -> asked.CommandEnvelope:
        """A command of now."""
        return asked.CommandEnvelope(client=client, sequence=sequence, at=self.now, body=body)

    def do(self, body: asked.CommandPayload, epoch: int | None = None, after_s: float | None = None) -> CommandResult:
        """A command that must be accepted."""
        result = self.submit(body, epoch=epoch, after_s=after_s)
        assert result.accepted, result.reason
        assert result.seq == self.state.seq
        return result

    def expect_refusal(self, body: asked.CommandPayload, epoch: int | None = None) -> str:
        """The reason why a command is refused, which changes nothing but the answer to its client."""
        before = self.state
        result = self.submit(body, epoch=epoch)
        assert not result.accepted, "it was accepted"
        assert result.reason
        assert (result.seq, result.job, result.transitions) == (before.seq, None, ())
        assert self.state.model_copy(update={"answered": before.answered}) == before
        return result.reason

    def apply_decision(self, decision: Decision) -> list[Job]:
        """Carry out what was decided; the jobs that it queued."""
        names = [self.do(body).job for body in decision.commands]
        return [self.state.jobs.active[name] for name in names if name]

    def configure(self, values: dict[str, Any]) -> None:
        """Seed or change the cluster-wide settings."""
        revision = self.state.settings.revision if self.state.settings else 0
        source = SettingsChangeSource.SET if revision else SettingsChangeSource.SEED
        self.do(asked.ChangeSettings(expected=revision, values=values, by=self.node, source=source))

    def advance(self, seconds: float) -> float:
        """Let time pass; the time then."""
        self.now += seconds
        return self.now

    def learner(self, game: str = GAME) -> Learner:
        """What is learned of a configuration."""
        return self.state.learner(game)

    def job(self, name: str) -> Job:
        """A job that the state remembers."""
        job = self.state.jobs.get(name)
        assert job is not None
        return job

    def gauntlet(self, game: str = GAME) -> Job:
        """The first gauntlet that is queued or running."""
        return self.state.jobs.active_for_game(game, "gauntlet")[0]

    def join(self, node: str | None = None, cores: int = 4, session: int = 1, **more: object) -> None:
        """A node begins a session; `more` are other fields of the command."""
        node = node or self.node
        fields = {"node": node, "session": session, "cores": cores, "raft_address": f"{node}:8771", **more}
        self.do(asked.Join.model_validate({"origin": origin_from_name(node), **fields}))

    def invite(self, node: str, for_s: float = 3600.0, **more: object) -> None:
        """A guest gets an invitation."""
        fields = {"node": node, "origin": origin_from_name(node), "public_key": "", "expires_at": int(self.now + for_s)}
        self.do(asked.Invite.model_validate(fields | more))

    def count_games(
        self, games: int, rows: int | None = None, game: str = GAME, newest_at: float | None = None
    ) -> CommandResult:
        """The node has made so many games and rows."""
        rows = 30 * games if rows is None else rows
        newest_at = self.now + self.tick_s if newest_at is None else newest_at
        count = SelfplayCount(games=games, rows=rows, evaluations=10 * rows, newest_at=newest_at)
        return self.do(asked.ReportSelfplayCount(game=game, node=self.node, count=count))

    def enqueue(self, task: Task, priority: int = 50, cores: int = 1, attempts_max: int = 3, gpus: int = 0) -> str:
        """A new job."""
        name = self.do(
            asked.Enqueue(task=task, priority=priority, cores=cores, attempts_max=attempts_max, gpus=gpus)
        ).job
        assert name is not None
        return name

    def lease(self, job: str, node: str | None = None, gpus: int = 0) -> int:
        """A job assigned to a node, which joins if it is not a member; the fence."""
        node = node or self.node
        if node not in self.state.members:
            self.join(node)
        return self.do(asked.Assign(job=job, node=node, session=self.state.members[node].session, gpus=gpus)).seq

    def start_job(self, job: str, node: str | None = None, gpus: int = 0) -> int:
        """A job that a node has leased and started; the fence."""
        fence = self.lease(job, node, gpus)
        self.do(asked.MarkJobStarted(job=job, fence=fence))
        return fence

    def complete(self, job: str, outcome: JobOutcome, took_s: float | None = None) -> CommandResult:
        """Run a queued job to its end."""
        return self.do(asked.Complete(job=job, fence=self.start_job(job), outcome=outcome), after_s=took_s)

    def fail_job(self, job: str, reason: str = "it broke") -> None:
        """A queued job runs and fails for good."""
        self.do(asked.Fail(job=job, fence=self.start_job(job), reason=reason, retry_after_s=None))

    def start_selfplay(self) -> str:
        """A new selfplay job that is running."""
        job = self.enqueue(selfplay())
        self.start_job(job)
        return job

    def enqueue_training(
        self, game: str = GAME, *, gate: GauntletOptions | None = GATE, rows_made: int | None = None
    ) -> str:
        """A new training of the current net; by default over the rows that were counted, if there are any."""
        learner = self.learner(game)
        task = training(game, learner.current, gate, rows_made or SAMPLES)
        if rows_made is None and learner.total_data.games:
            task = task.model_copy(
                update={"rows_made": learner.total_data.rows, "games_made": learner.total_data.games}
            )
        return self.enqueue(task, priority=70)

    def train_net(
        self,
        net: str,
        game: str = GAME,
        *,
        gate: GauntletOptions | None = None,
        rows_made: int | None = None,
        samples: int = 25_600,
        took_s: float | None = None,
    ) -> CommandResult:
        """A training from the queue to its net; with a gate, the net's gauntlet is queued."""
        job = self.enqueue_training(game, gate=gate, rows_made=rows_made)
        outcome = training_outcome(net, len(self.learner(game).nets) + 1, samples)
        return self.complete(job, outcome, TRAINING_TICKS * self.tick_s if took_s is None else took_s)

    def add_candidate(self, net: str, game: str = GAME, *, took_s: float | None = None) -> str:
        """A trained net whose gauntlet is queued; that job."""
        job = self.train_net(net, game, gate=GATE, took_s=took_s).job
        assert job is not None
        return job

    def finish_gauntlet(
        self,
        job: str,
        verdict: str = "passed",
        result: str = "e" * 16,
        *,
        elo: float | None = None,
        took_s: float | None = None,
    ) -> None:
        """Run a queued gauntlet to its verdict; with `elo` it rates its candidate."""
        task = self.job(job).task
        assert isinstance(task, GauntletTask)
        ratings = () if elo is None else (AgentRating(sha256=task.candidate, sims=64, elo=elo, margin=30.0),)
        outcome = gauntlet_outcome(verdict, result, ratings, task.game)
        self.complete(job, outcome, GAUNTLET_TICKS * self.tick_s if took_s is None else took_s)

    def promote(self, net: str, game: str = GAME) -> CommandResult:
        """The gate makes a net champion that has passed."""
        learner = self.learner(game)
        return self.do(promotion(net, expected=learner.champion, evidence=learner.nets[net].gauntlet, game=game))

    def train_and_gate(
        self, net: str, verdict: str = "passed", result: str = "e" * 16, game: str = GAME, *, elo: float | None = None
    ) -> None:
        """A trained net with a verdict."""
        self.finish_gauntlet(self.add_candidate(net, game), verdict, result, elo=elo)

    def add_champion(self, net: str, game: str = GAME, *, elo: float | None = None) -> CommandResult:
        """A trained net that the gate made champion."""
        self.train_and_gate(net, game=game, elo=elo)
        return self.promote(net, game)

    def force_promote(self, *nets: str, game: str = GAME) -> None:
        """A person makes these nets champions, one after the other, and brings those that are not known."""
        for net in nets:
            if net not in self.learner(game).nets:
                self.do(add_net_command(net, len(self.learner(game).nets) + 1, game))
            self.do(promotion(net, expected=self.learner(game).champion, how="manual", game=game))


def single_node() -> StateBuilder:
    """A cluster of one node with two cores, in which a second passes with each command."""
    cluster = StateBuilder(NODE, tick_s=1.0)
    cluster.join(cores=2, raft_address="")
    return cluster


def digest(number: int) -> str:
    """A digest with a number in it."""
    return f"{number:064x}"


def selfplay(game: str = GAME, model: str = "heuristic") -> SelfplayTask:
    """Games of a net or of the heuristic."""
    return SelfplayTask(game=game, model=model, sims=16)


def selfplay_outcome() -> SelfplayOutcome:
    """Some games."""
    return SelfplayOutcome(games=4, rows=200)


def training(
    game: str = GAME, parent: str | None = None, gate: GauntletOptions | None = None, rows_made: int = SAMPLES
) -> TrainingTask:
    """A training over so many rows."""
    return TrainingTask(
        game=game, parent=parent, seed=1, steps=100, rows_made=rows_made, games_made=rows_made // 10, gate=gate
    )


def training_outcome(net: str, version: int = 1, samples: int = 25_600) -> TrainingOutcome:
    """A trained net."""
    return TrainingOutcome(
        candidate=net,
        size_bytes=1000,
        version=version,
        steps=100,
        samples_total=samples,
        rows=1000,
        evaluations=10,
        losses={"total": 2.5, "policy": 1.5},
    )


def gauntlet_outcome(
    verdict: str = "passed", result: str = "e" * 16, ratings: tuple[AgentRating, ...] = (), game: str = GAME
) -> GauntletOutcome:
    """A verdict over one row against the frozen player."""
    players = ConfigKey.parse(game).players
    matchup = GauntletMatchup(
        opponent="heuristic",
        sha256=HEURISTIC,
        games=20 * players,
        wins=6 + 12 * players,
        share=0.75,
        low=0.6,
        high=0.9,
        outcome="passed",
        blocks=(2, 6, *(0,) * (players - 2), 12),
    )
    return GauntletOutcome.model_validate(
        {
            "result": result,
            "verdict": verdict,
            "reason": "as it went",
            "rows": (matchup,),
            "ratings": ratings,
        }
    )


def canary(model: str, game: str = GAME, search: int = 1) -> CanaryTask:
    """The champion against the rule of thumb."""
    return CanaryTask(game=game, model=model, opponents=("heuristic",), number=1, games=8, seed=3, search=search)


def canary_outcome(
    wins: tuple[int, ...] = (2, 1, 0), opponent: str = HEURISTIC, ratings: tuple[AgentRating, ...] = ()
) -> CanaryOutcome:
    """In how many blocks against one opponent the champion won 0, 1, .. games."""
    blocks = CanaryBlocks(opponent=opponent, wins=wins, match="c" * 16)
    return CanaryOutcome(blocks=(blocks,), ratings=ratings)


def rating(net: str) -> AgentRating:
    """What the fit says of a net."""
    return AgentRating(sha256=net, sims=64, elo=1300.5, margin=20.25)


def rating_outcome(elo: float, wins: int = 76, bundled: str = BUNDLED_NAME, **more: object) -> RatingOutcome:
    """A rating on the ladder, with so many wins in 200 games against the bundled net."""
    low, high = clopper_pearson(wins, 200)
    direct = BundledNetResult(
        opponent=bundled, games=200, wins=wins, share=wins / 200, low=low, high=high, even_share=0.5
    )
    return RatingOutcome(**{"elo": elo, "margin": 40.0, "games": 400, "vs_bundled": direct, **more})


def add_net_command(net: str, version: int = 1, game: str = GAME) -> asked.AddNet:
    """A net that a person brings."""
    return asked.AddNet(game=game, sha256=net, size_bytes=1, version=version, parent=None)


def promotion(
    net: str, *, expected: str | None, how: str = "gate", evidence: str | None = "e" * 16, game: str = GAME
) -> asked.Promote:
    """A promotion; by the gate with the evidence of `gauntlet_outcome`."""
    return asked.Promote.model_validate(
        {
            "game": game,
            "candidate": net,
            "expected": expected,
            "how": how,
            "evidence": evidence if how == "gate" else None,
            "reason": "it won" if how == "gate" else "a person wished it",
        }
    )


def rollback(*, expected: str, to: str, game: str = GAME) -> asked.RollBack:
    """A rollback for lost strength."""
    return asked.RollBack(
        game=game, expected=expected, to=to, trigger="auto_elo", reason="it lost", metrics={"elo": -80.5, "games": None}
    )
