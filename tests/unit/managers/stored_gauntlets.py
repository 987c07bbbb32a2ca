"""Gauntlets as a gate leaves them, the outcome that a job tells of them, and states in which they were played."""

from collections.abc import Iterable
from datetime import UTC, datetime

from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.log.local_consensus import LocalConsensus
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import Assign, CommandPayload, Complete, Join, QueueGauntlet
from managers.state.proposer import Proposer
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.tasks import GauntletOptions, GauntletOutcome, GauntletTask
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet import build_matchup_result, explain_verdict
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, SearchParameters, overall_verdict
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt
from ringrift_core.evaluation.gate.thresholds import GateThresholds, alpha_for_nth_candidate, matchup_rules
from ringrift_core.evaluation.matches.match_file import OpeningBookRef
from ringrift_core.players.factory import load_agent
from ringrift_core.players.names import UNIFORM_DIGEST
from tests.sim.cluster.hidden_strengths import net_agent, told_row
from tests.support.builders.cluster_state import GAME, KEY, NODE, START, StateBuilder, add_net_command, rating_outcome

STRONG, WEAK = (0, 20, 180), (100, 20, 4)  # blocks with 0, 1, 2 won games
RATED_ELO = 1900.0


def played(task: GauntletTask, blocks: tuple[int, ...] = STRONG) -> GauntletResult:
    """What the gauntlet of a task finds when everybody is met with the same success."""
    met = [
        (OpponentRole.RANDOM, load_agent("random", KEY).identity),
        (OpponentRole.HEURISTIC, load_agent("heuristic", KEY).identity),
    ]
    if task.champion:
        met.append((OpponentRole.CHAMPION, net_agent(task.champion, task.form.sims)))
    else:
        met.append((OpponentRole.NO_NET, net_agent(UNIFORM_DIGEST, task.form.sims)))
    met += [(OpponentRole.ANCHOR, net_agent(anchor, task.form.sims)) for anchor in task.anchors]
    rules = matchup_rules(KEY.players, GateThresholds(task.form.random, task.form.heuristic, task.form.champion))
    rows = []
    for number, (role, agent) in enumerate(met):
        test = Sprt(rules[role].h0, rules[role].h1, alpha_for_nth_candidate(task.candidate_number))
        rows.append(build_matchup_result(rules[role], agent, test, blocks, f"{number:016x}"))
        if not rows[-1].passes:
            break
    return GauntletResult(
        config_key=GAME,
        candidate=net_agent(task.candidate, task.form.sims),
        candidate_number=task.candidate_number,
        search=SearchParameters(considered=16, visit_weight=50.0, value_weight=0.1),
        book=OpeningBookRef(name="book", sha256="0" * 64),
        seed=task.seed,
        games_min=task.form.games or 50,
        rows=tuple(rows),
        verdict=overall_verdict(tuple(rows)),
        reason=explain_verdict(rows),
        created_at=datetime(2026, 1, 1, tzinfo=UTC),
    )


def told(result: GauntletResult, stem: str) -> GauntletOutcome:
    """What the job says of it."""
    rows = tuple(told_row(row) for row in result.rows if row.opponent not in ABLATIONS)
    return GauntletOutcome(result=stem, verdict=result.verdict.value, reason=result.reason, rows=rows)


class GauntletState(StateBuilder):
    """A state whose gauntlets are stored as a gate leaves them."""

    def __init__(self) -> None:
        super().__init__(NODE)
        self.stored: dict[str, GauntletResult] = {}

    def read(self, _game: str, stem: str) -> GauntletResult:
        """As the promotion controller reads stored gauntlets."""
        if stem not in self.stored:
            raise StorageError(f"there is no gauntlet {stem}")
        return self.stored[stem]

    def examined(self, net: str, blocks: tuple[int, ...] = STRONG, form: GauntletOptions | None = None) -> str:
        """A net is brought and plays its gauntlet; the stem of the result."""
        if net not in self.learner().nets:
            self.do(add_net_command(net))
        job = self.do(QueueGauntlet(game=GAME, candidate=net, seed=1, form=form or GauntletOptions())).job
        assert job is not None
        outcome = self.outcome_of(self.job(job), blocks)
        self.complete(job, outcome)
        return outcome.result

    def outcome_of(self, job: Job, blocks: tuple[int, ...] = STRONG) -> GauntletOutcome:
        """What a gauntlet finds, stored."""
        assert isinstance(job.task, GauntletTask)
        stem = f"{len(self.stored) + 1:016x}"
        self.stored[stem] = played(job.task, blocks)
        return told(self.stored[stem], stem)


Consensus = LocalConsensus[ClusterState, CommandResult]


async def umpire(
    consensus: Consensus,
    world: GauntletState,
    blocks: tuple[int, ...] = STRONG,
    *,
    before: Iterable[CommandPayload] = (),
) -> None:
    """Play every gauntlet and rate its winner, for ever; `before` is proposed before the first is complete."""
    proposer = Proposer(consensus, "umpire", lambda: START)
    await proposer.propose(Join(node=NODE, session=1, cores=1))
    surprises = list(before)
    while True:
        version = consensus.version
        queued = [
            job for job in consensus.state.jobs.active.values()
            if job.kind == "gauntlet" and job.status is JobStatus.QUEUED
        ]  # fmt: skip
        for job in queued:
            await proposer.propose(Assign(job=job.id, node=NODE, session=1))
            while surprises:
                assert (await proposer.propose(surprises.pop(0))).accepted
            fence = consensus.state.jobs.active[job.id].fence
            await proposer.propose(Complete(job=job.id, fence=fence, outcome=world.outcome_of(job, blocks)))
        for command in (
            RatingScheduler(Settings()).decide(consensus.state, START, consensus.state.learner(GAME).nets).commands
        ):
            name = (await proposer.propose(command)).job
            fence = (await proposer.propose(Assign(job=name, node=NODE, session=1))).seq
            await proposer.propose(Complete(job=name, fence=fence, outcome=rating_outcome(RATED_ELO)))
        await consensus.changed(version, 5.0)
