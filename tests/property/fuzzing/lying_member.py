"""What a member may send, with fields at their extremes: commands, requests to join, heartbeats, events, gossip."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from random import Random
from typing import Any

import msgspec
import numpy as np
from pydantic import BaseModel, ValidationError

from managers.cluster.hardware_reports import (
    OWN_VERSIONS,
    PROTOCOL,
    GpuReport,
    MachineReport,
    NodeGpus,
    NodeResources,
)
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.deciders.scheduling.gauntlet_parts import PendingChunk
from managers.jobs.progress_summary import JobProgress, ProgressMetrics, RunTimeEstimate
from managers.runtime.condition import Condition
from managers.state import commands as asked
from managers.state.field_bounds import BOUNDS, COUNT_MAX
from managers.state.records.jobs import Job, SoloTrainingTime
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import RENTER, NodeTrustOrigin
from managers.state.records.tasks import GauntletPartOutcome, JobOutcome, TrainingOutcome
from p2p.membership.liveness.event_broadcast import BroadcastEvent
from tests.property.fuzzing.in_memory_leader import GAME, SESSION, STEP_S, InMemoryLeader
from tests.support.builders.cluster_state import canary_outcome, digest, gauntlet_outcome, rating, selfplay_outcome
from tests.support.nodes.in_process_mesh import node_key

PROPOSE, HEARTBEAT, EVENT = "/cluster/propose", "/cluster/heartbeat", "/cluster/event"
WHOLE = (-1, 0, 1, 101, (1 << 31) - 1, 1 << 53, (1 << 62) - 1, 1 << 62, 10**400)
REAL = (-1.0, 0.0, 5e-324, 0.5, 1e11 - 1, 1e12 - 1, 1e17, -1e300, 1e300)
TEXTS = ("", "\0\n", "é" * 200, "x" * 1000, "x" * 50_000, "0" * 64, "hexagonal_4p")
LONG = 8000  # entries
GUEST = "guest.0123abcd"
Place = tuple[str | int, ...]


def places_of(tree: Any, place: Place = ()) -> Iterator[Place]:
    """Every value in a JSON value, the lists and objects too."""
    if place:
        yield place
    inner = tree.items() if isinstance(tree, dict) else enumerate(tree[:1]) if isinstance(tree, list) else ()
    for name, value in inner:
        yield from places_of(value, (*place, name))


def extremes_of(name: str, value: Any) -> Sequence[Any]:
    """What may stand in the place of a value: the ends of its kind, and the most that the table allows."""
    most = [int(bound) for field, bound in BOUNDS.items() if field.rpartition(".")[2].removesuffix("[]") == name]
    match value:
        case bool():
            return (not value,)
        case int():
            return (*WHOLE, *most)
        case float():
            return (*REAL, *map(float, most))
        case str():
            return TEXTS
        case list():
            return ([], *([(value * LONG)[:count] for count in (*most, LONG)] if value else ()))
        case dict():
            named = {f"{name} {number}": it for number, it in enumerate(list(value.values())[:1] * LONG)}
            return ({}, named, dict(list(named.items())[: min(most, default=0)]))
    return WHOLE[-1:]


def bent(tree: Any, place: Place, extreme: Any) -> Any:
    """A copy of a JSON value with another value in one place."""
    if not place:
        return extreme
    copy = dict(tree) if isinstance(tree, dict) else list(tree)
    copy[place[0]] = bent(copy[place[0]], place[1:], extreme)
    return copy


class LyingMember:
    """A member that says what its jobs, its machine and its disk suggest, honestly or not."""

    def __init__(
        self, leader: InMemoryLeader, name: str, seed: int, cores: int, *, lies: bool = False, only: str = ""
    ) -> None:
        """`only`: the field that it lies in; "": in all."""
        self._leader, self.name, self._cores, self._lies, self._only = leader, name, cores, lies, only
        self._rng = np.random.default_rng(seed)
        self._turns = 0
        self._bends: dict[str, Iterator[tuple[Place, Any]]] = {}  # by kind of message: what is yet to be tried

    async def turn(self) -> None:
        """Say one thing."""
        self._turns += 1
        member = self._leader.log.state.members.get(self.name)
        if member is not None and (member.session > 2 * SESSION or not member.is_real) and self._turns % 5 == 0:
            self.name = f"{self.name[0]}{self._turns}"  # no later session is possible, or it gets no jobs any more
            member = None
        lies = self._lies and self._turns % 3 > 0  # a member that only lied would be given no jobs
        if member is None:
            await self._ask_to_join(lies=lies)
            return
        self._leader.at += STEP_S
        path, message = self._message() if lies or self._turns % 2 else (HEARTBEAT, self._report(self._jobs))
        tree, kind = message.model_dump(mode="json"), kind_of(path, message)
        if lies:
            tree = self._bend(kind, tree)
        await self._leader.post(path, self.name, json.dumps(tree).encode())

    async def _ask_to_join(self, *, lies: bool) -> None:
        record = self._join(SESSION + self._turns)
        if lies:
            tree = {**self._bend("record", record.model_dump(mode="json")), "node": self.name}
            with suppress(ValidationError):  # then nobody would take it for a record
                record = asked.Join.model_validate(tree)
        await self._leader.join(record, self._turns)

    def _bend(self, kind: str, tree: Any) -> Any:
        """First each field at each extreme alone, then some at once."""
        if kind not in self._bends:
            pairs = [
                (place, extreme)
                for place in places_of(tree)
                if not self._only or self._only in place
                for extreme in extremes_of(str(place[-1] if isinstance(place[-1], str) else place[-2]), at(tree, place))
            ]
            self._bends[kind] = iter([pairs[it] for it in self._rng.permutation(len(pairs))])
        found = next(self._bends[kind], None)
        for place, extreme in [found] if found else () if self._only else self._some(tree):
            if place in places_of(tree):  # a kind of message may have less in it than when its places were listed
                tree = bent(tree, place, extreme)
        return tree

    def _some(self, tree: Any) -> Iterator[tuple[Place, Any]]:
        places = list(places_of(tree))
        for it in self._rng.integers(len(places), size=int(self._rng.integers(1, 4))):
            place = places[it]
            name = str(place[-1] if isinstance(place[-1], str) else place[-2])
            choices = extremes_of(name, at(tree, place))
            yield place, choices[int(self._rng.integers(len(choices)))]

    @property
    def session(self) -> int:
        """Its present one."""
        return self._leader.log.state.members[self.name].session

    @property
    def _jobs(self) -> list[Job]:
        return [it for it in self._leader.log.state.jobs.active.values() if it.node == self.name]

    def _message(self) -> tuple[str, BaseModel]:
        """Something that it might say now."""
        mine = self._jobs
        job = self._one([it for it in mine if it.kind != "selfplay"] or mine or [None])
        match int(self._rng.integers(10)):
            case 0 | 1:
                return HEARTBEAT, self._report(mine)
            case 2:
                return EVENT, self._build_event()
            case 3 | 4 | 5 as number if job is None or number == 3:
                return PROPOSE, self._command(self._about_itself())
            case _ if job is None:
                return HEARTBEAT, self._report(mine)
        return PROPOSE, self._command(self._about(job))

    def _one(self, choices: Sequence[Any]) -> Any:
        return choices[int(self._rng.integers(len(choices)))]

    def _command(self, body: asked.CommandPayload) -> asked.CommandEnvelope:
        client = f"{self.name}/1/{self._turns}"  # a new one each time: the last may have used up its numbers
        return asked.CommandEnvelope(client=client, sequence=1, at=self._leader.at, body=body)

    def _join(self, session: int) -> asked.Join:
        return asked.Join(
            node=self.name, session=session, cores=self._cores, gpus=1, memory_bytes=1 << 37, protocol=PROTOCOL,
            public_key=node_key(self.name).text, addresses=(f"{self.name}:8770",), rules=OWN_VERSIONS.rules,
        )  # fmt: skip

    def _about_itself(self) -> asked.CommandPayload:
        match int(self._rng.integers(12)):
            case 0:
                return self._join(self.session + 1)
            case 1 | 2:
                return asked.TakeRole(role=RENTER, node=self.name, session=self.session, lease_s=60.0)
            case 3:
                return asked.Invite(
                    node=GUEST, origin=NodeTrustOrigin.RENTED, public_key="", expires_at=int(self._leader.at) + 60
                )
            case 4:
                return asked.Drain(node=GUEST)
            case 5:
                return asked.RemoveMember(node=GUEST)
        data = self._leader.log.state.learner(GAME).data.get(self.name, SelfplayCount())
        games, rows = min(COUNT_MAX, data.games + 1000), min(COUNT_MAX, data.rows + 70_000)
        more = SelfplayCount(games=games, rows=rows, newest_at=self._leader.at)
        return asked.ReportSelfplayCount(game=GAME, node=self.name, count=more)

    def _about(self, job: Job) -> asked.CommandPayload:
        match int(self._rng.integers(8)):
            case 0:
                return asked.MarkJobStarted(job=job.id, fence=job.fence)
            case 1:
                return asked.Fail(job=job.id, fence=job.fence, reason="it ran out of memory", retry_after_s=5.0)
            case 2:
                return asked.RequeueJob(job=job.id, fence=job.fence, reason="a break")
            case 3 if job.kind == "training":
                return asked.ReportSoloTrainingTime(
                    job=job.id, fence=job.fence, pace=SoloTrainingTime(size="nano", alone_s=500.0)
                )
            case 3 if job.kind == "gauntlet":
                return asked.QualifyCandidate(job=job.id, fence=job.fence, games=64, wins=40)
        return asked.Complete(job=job.id, fence=job.fence, outcome=self._outcome(job))

    def _outcome(self, job: Job) -> JobOutcome:
        match job.kind:
            case "selfplay":
                return selfplay_outcome()
            case "training":
                return TrainingOutcome(
                    candidate=digest(int(self._rng.integers(1 << 62))), size_bytes=900_000, version=1, steps=100,
                    samples_total=25_600, rows=1000, evaluations=7, losses={"total": 2.5, "policy": 2.0},
                )  # fmt: skip
            case "gauntlet":
                return gauntlet_outcome(ratings=(rating(digest(5)),))
            case "part":
                return GauntletPartOutcome(sha256=digest(9), games=8)
        return canary_outcome(ratings=(rating(digest(5)),))

    def _report(self, mine: Sequence[Job]) -> NodeReport:
        gauge = ProgressMetrics(
            share=0.3, per_s=2.0, run=RunTimeEstimate(low_s=4.0, likely_s=5.0, high_s=6.0), compiled=0.5,
            unsaved_games=3, loss=2.0, heuristic_share=0.7,
        )  # fmt: skip
        word = JobProgress(progress="step 3 of 9", silent_s=1.0, gauge=gauge)
        ahead = (PendingChunk(row=1, first=8, last=16),)
        gpu = GpuReport(
            index=0, name="H100", uuid="GPU-1", memory_bytes=80 << 30, memory_free_bytes=70 << 30, busy_percent=50.0,
            trouble="", jobs=tuple(it.id for it in mine[:1]), celsius=60.0, slowed_by_heat=False,
        )  # fmt: skip
        hot = Condition(type="Overheating", message="it is hot", value=90.0)
        return NodeReport(
            session=self.session,
            versions=OWN_VERSIONS,
            resources=NodeResources(
                cpu_percent=50.0, memory_free_bytes=1 << 36, memory_bytes=1 << 37, disk_free_bytes=1 << 40,
                disk_bytes=1 << 41, gpus=1,
            ),
            jobs=tuple(ReportedRunningJob(job=it.id, fence=it.fence, ahead=ahead, word=word) for it in mine[:200]),
            champions={GAME: digest(5)}, round_trip_s=0.1, clock_ahead_s=0.1,
            gpus=NodeGpus(devices=(gpu,)),
            machine=MachineReport(processor="x86", cores=4, boot_id="b", conditions=(hot,), unreached={"h": "down"}),
        )  # fmt: skip

    def _build_event(self) -> BroadcastEvent:
        payload: dict[str, object] = {"config_key": GAME, "model_id": digest(5), "new_elo": 1200.0}
        return BroadcastEvent(
            type="ELO_UPDATED", payload=payload, source=self.name, at=self._leader.at, event_id=f"w/b/{self._turns}"
        )


def kind_of(path: str, message: BaseModel) -> str:
    """The kind of a message, such as "complete training"."""
    if not isinstance(message, asked.CommandEnvelope):
        return path
    return f"complete {message.body.outcome.kind}" if isinstance(message.body, asked.Complete) else message.body.kind


def at(tree: Any, place: Place) -> Any:
    """The value in a place."""
    for name in place:
        tree = tree[name]
    return tree


def frames(rng: Random, node: str, sign: Callable[[str, bytes], bytes]) -> Iterator[bytes]:
    """Frames of gossip with every number and text at its extremes, for ever."""
    numbers = [it for it in (*WHOLE, 10**14, (1 << 64) - 1) if it < 1 << 64]

    def number(usual: int) -> int:
        return rng.choice((usual, usual, usual, *numbers))

    while True:
        epoch, incarnation, about = number(1), number(1), rng.choice((node, node, "v", "h", "x" * 200, "", "nobody"))
        record = msgspec.msgpack.encode(
            (about, epoch, incarnation, rng.choice((False, True)), rng.choice(((), ("w:1",) * 8, ("x" * 300,))),
             number(0), number(0), rng.choice(("", "disk", "x" * 99)), b"", b"")
        )  # fmt: skip
        suspecters = tuple(number(7) for _ in range(rng.randrange(10)))
        rumour = (
            about,
            epoch,
            incarnation,
            number(0),
            suspecters,
            number(0),
            rng.choice((sign(node, record) + record, b"")),
        )
        yield msgspec.msgpack.encode(
            rng.choice(
                (
                    (0, number(1), number(5)), (1, number(1), number(5)), (2, number(1), about), (3, number(1), True),
                    (4, (rumour,)), (5, rng.randbytes(512)),
                    (6, number(0), number((1 << 64) - 1), ((about, epoch, incarnation, False),)),
                )
            )
        )  # fmt: skip
