"""A commanded state and the events that its transitions are told as."""

from managers.events.base import Event
from managers.events.transition_events import derive_events
from managers.state import commands as asked
from managers.state.cluster_state import CommandResult, TransitionKind
from managers.state.migrations.earlier_formats import EarlierState
from managers.state.records.jobs import SoloTrainingTime
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import GauntletOptions
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import (
    GAME,
    StateBuilder,
    canary,
    canary_outcome,
    digest,
    gauntlet_outcome,
    promotion,
    rating,
    rollback,
    selfplay,
    selfplay_outcome,
    training,
)

A, B, C, D = map(digest, range(10, 14))


class EventRecorder(StateBuilder):
    """Keeps the events of every command, and the kinds of transitions that there were."""

    def __init__(self) -> None:
        super().__init__()
        self.events: tuple[Event, ...] = ()  # of the last command
        self.every: list[Event] = []
        self.whats: set[TransitionKind] = set()

    def send(self, command: asked.CommandEnvelope) -> CommandResult:
        """One command as it is."""
        before = self.state
        result = super().send(command)
        self.events = derive_events(before, self.state, result)
        self.every += self.events
        self.whats |= {it.what for it in result.transitions}
        return result

    def told(self, body: asked.CommandPayload) -> list[tuple[str, dict[str, object]]]:
        """The events of a command that is accepted: types and payloads, without what follows from the config key."""
        self.do(body)
        return [(event.type.value, short(event)) for event in self.events]

    def names(self, body: asked.CommandPayload) -> list[str]:
        """The types alone."""
        return [name for name, _ in self.told(body)]


def short(event: Event) -> dict[str, object]:
    """A payload without what follows from the config key."""
    return {key: value for key, value in event.payload.items() if key not in {"board_type", "num_players"}}


def regression(drop_elo: float | None, trigger: str = "auto_elo") -> asked.RollBack:
    """A rollback from B to A for an estimate."""
    body = rollback(expected=B, to=A)
    return asked.RollBack.model_validate({**body.model_dump(), "trigger": trigger, "metrics": {"drop_elo": drop_elo}})


def everything() -> EventRecorder:
    """A cluster to which everything has happened."""
    cluster = EventRecorder()
    cluster.state = EarlierState()  # the first command migrates it
    cluster.join()
    cluster.do(asked.TakeRole(role="LEADER", node="n1", session=1, lease_s=30))
    cluster.do(asked.SetVoters(voters=("n1",)))
    cluster.do(asked.SetVoters(voters=()))
    cluster.do(asked.ReportSelfplayCount(game=GAME, node="n1", count=SelfplayCount(games=5, rows=50)))
    job = cluster.enqueue(selfplay())
    cluster.do(asked.Fail(job=job, fence=cluster.start_job(job), reason="no", retry_after_s=0))
    cluster.do(asked.RequeueJob(job=job, fence=cluster.start_job(job), reason=""))
    cluster.start_job(job)
    cluster.do(asked.ExpireLeases(node="n1", session=1))
    cluster.do(asked.Complete(job=job, fence=cluster.start_job(job), outcome=selfplay_outcome()))
    job = cluster.enqueue(training())
    fence = cluster.start_job(job)
    cluster.do(asked.ReportSoloTrainingTime(job=job, fence=fence, pace=SoloTrainingTime(size="nano", alone_s=9)))
    cluster.do(asked.Fail(job=job, fence=fence, reason="no", retry_after_s=None))
    for net in (A, B):
        cluster.add_champion(net)
    job = cluster.add_candidate(C)
    fence = cluster.start_job(job)
    cluster.do(asked.QualifyCandidate(job=job, fence=fence, games=64, wins=40))
    cluster.do(asked.Complete(job=job, fence=fence, outcome=gauntlet_outcome("failed", ratings=(rating(C),))))
    job = cluster.enqueue(canary(B))
    cluster.do(asked.Complete(job=job, fence=cluster.start_job(job), outcome=canary_outcome(ratings=(rating(B),))))
    cluster.do(regression(60.0))
    cluster.do(asked.ChangeSettings(expected=0, values={"seed": 2, "games": (GAME,)}, by="me", source="set"))
    cluster.do(asked.SuspendAutoRollbacks(game=GAME, reason="a person looks"))
    cluster.do(asked.Cancel(job=cluster.enqueue(training(gate=GauntletOptions())), reason=""))
    cluster.do(asked.AddNet(game=GAME, sha256=D, size_bytes=1, version=0, parent=None))
    cluster.do(promotion(D, expected=A, how="manual"))
    rate_champion(cluster)
    cluster.do(asked.HaltAll(by="me", reason="smoke"))
    cluster.do(asked.ResumeAll(by="me"))
    cluster.do(asked.Drain(node="n1"))
    cluster.do(asked.RemoveMember(node="n1"))
    return cluster
