"""States at the time START, put together from records so that a table can vary one fact at a time.

Use StateBuilder where the order of commands matters.
"""

from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobTable
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.learners import Learner, NetRecord, Reign, SelfplayCount
from managers.state.records.members import Member
from managers.state.records.tasks import (
    GauntletOptions,
    GauntletPartTask,
    GauntletTask,
    TrainingHelperTask,
    TrialPlayer,
    TrialTask,
)
from ringrift_core.evaluation.ratings.estimates import BundledNetResult
from ringrift_core.players.names import NEWEST_EXPERT
from tests.support.builders.cluster_state import (
    GAME,
    START,
    A,
    B,
    origin_from_name,
    selfplay,
    training,
    training_outcome,
)

RENTAL_1 = "guest.aaaaaaaa"
RENTAL_2 = "guest.bbbbbbbb"
IMPLAUSIBLE_BYTES = 1 << 60


def make_member(node="a", cores=4, **fields):
    defaults = {"session": 1, "gpus": 0, "memory_bytes": 0, "joined_at": 0.0, "origin": origin_from_name(node)}
    return Member(node=node, cores=cores, **defaults).model_copy(update=fields)


def make_job(task, node=None, ago_s=0, **fields):
    """A job that was queued `ago_s` seconds ago. If it has a node, it has been running since then."""
    defaults = {"id": "job", "priority": 50, "cores": 1, "attempts_max": 3, "queued_at": START - ago_s}
    if node is not None:
        defaults |= {"status": "running", "started_at": START - ago_s, "fence": 1}
    return Job(task=task, node=node, **defaults | fields)


def make_ended_job(task, node="a", took_s=10, ago_s=0, status="succeeded", **fields):
    if task.kind == "training" and status == "succeeded":
        fields.setdefault("outcome", training_outcome(A))
    return make_job(task, node, ago_s + took_s, status=status, ended_at=START - ago_s, **fields)


def make_run(**fields):
    return training().model_copy(update=fields)


def make_play(**fields):
    return selfplay(model=A).model_copy(update=fields)


def make_gauntlet(candidate=B, champion=A, game=GAME, **options):
    form = GauntletOptions(**options)
    return GauntletTask(game=game, candidate=candidate, champion=champion, candidate_number=1, seed=1, form=form)


def make_part(gauntlet="j0"):
    return GauntletPartTask(gauntlet=gauntlet, of=make_gauntlet(), row=0, first=0, last=1)


def make_helper(run="j0", **fields):
    return TrainingHelperTask(run=run, training=training(), run_fence=1, rank=1, world_size=2, **fields)


def make_trial(**fields):
    players = (TrialPlayer(built_in="random"), TrialPlayer(built_in="heuristic"))
    return TrialTask(game=GAME, players=players, trials=20, blocks=1, seed=1, **{"experiment": 1, "number": 0} | fields)


def make_net(sha256=A, **fields):
    defaults = {"size_bytes": 1000, "version": 1, "parent": None, "at": 0.0, "samples_total": 0, "job": "training-1"}
    return NetRecord(sha256=sha256, evaluations=0, **defaults | fields)


def make_rating(elo, share=0.5, **fields):
    result = BundledNetResult(
        opponent=NEWEST_EXPERT, games=200, wins=round(200 * share), share=share, low=0, high=1, even_share=0.5
    )
    return LadderRating(elo=elo, games=400, vs_bundled=result, at=0, **{"margin": 20, "node": None} | fields)


def make_learner(*nets, champions=(), how="gate", rows=0, game=GAME, **fields):
    """The last net is the current one. The champions came an hour apart, and a game has 50 samples."""
    reigns = tuple(
        Reign(sha256=sha256, seq=index, at=3600 * index, kind=how, replaced=replaced, evidence=None, reason="")
        for index, (replaced, sha256) in enumerate(zip((None, *champions), champions, strict=False))
    )
    records = {net.sha256: net for net in (*map(make_net, champions), *nets)}
    data = {"a": SelfplayCount(games=rows // 50, rows=rows)} if rows else {}
    defaults = {"current": next(reversed(records), None), "data": data}
    return Learner(game=game, nets=records, reigns=reigns, **defaults | fields)


def make_state(*records, **fields):
    """A state with these members, learners and jobs. The jobs are named j0, j1, ... and ended in that order."""
    jobs = [record for record in records if isinstance(record, Job)]
    jobs = [job.model_copy(update={"id": f"j{index}"}) for index, job in enumerate(jobs)]
    tables = {
        "members": {record.node: record for record in records if isinstance(record, Member)},
        "learners": {record.game: record for record in records if isinstance(record, Learner)},
        "jobs": JobTable(
            active={job.id: job for job in jobs if job.ended_at is None},
            finished={job.id: job for job in jobs if job.ended_at is not None},
        ),
    }
    return ClusterState(now=START).model_copy(update=tables | fields)


def select_commands(decision, command_type):
    return [command for command in decision.commands if isinstance(command, command_type)]
