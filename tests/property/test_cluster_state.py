"""Random commands against a plain model: valid, late, repeated, out of order, from many clients, with jumping clocks.

After every command the real state and the plain one know the same, and what holds of every step holds; at the end the
same log, and the log with every command sent twice, lead to the same state. Planted bugs show that this finds some.
"""

import inspect
import textwrap
from collections.abc import Callable, Sequence
from types import FunctionType
from typing import Any

import numpy as np
import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from managers.state import commands as asked
from managers.state.records import jobs, learners, members
from managers.state.records.base import append_bounded
from managers.state.records.jobs import ASSIGNED, Job
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER
from managers.state.records.tasks import (
    CanaryOutcome,
    GauntletOptions,
    GauntletOutcome,
    RivalTrainingOutcome,
    RivalTrainingTask,
    SelfplayOutcome,
    TrainingHelperTask,
    TrainingOutcome,
)
from managers.state.reducers import apply_command as reducer
from managers.state.state_machine import StateMachine
from tests.property import SCALE
from tests.property.state_model.invariants import check_log, check_round_trip, check_step
from tests.property.state_model.plain_cluster import GAMES, LEAST, PlainCluster, view_of, view_of_plain
from tests.property.state_model.plain_experiments import send_experiment_commands
from tests.support.builders import cluster_state

LIMITS = {
    "queued": (jobs, "QUEUED_MAX"),
    "finished": (jobs, "FINISHED_MAX"),
    "losses": (jobs, "LOSSES_MAX"),
    "clients": (reducer, "CLIENTS_MAX"),
    "members": (members, "MEMBERS_MAX"),
    "roles": (members, "ROLES_MAX"),
    "nets": (learners, "NETS_MAX"),
    "reigns": (learners, "REIGNS_MAX"),
    "counted": (learners, "COUNTED_MAX"),
    "blocks": (learners, "BLOCKS_MAX"),
    "rollbacks": (learners, "ROLLBACKS_MAX"),
    "blocked": (learners, "BLOCKED_MAX"),
}
CHOSEN = settings(
    max_examples=20 * SCALE,
    stateful_step_count=25,
    deadline=None,
    database=None,
    derandomize=SCALE == 1,  # a soak looks elsewhere each time
    suppress_health_check=[HealthCheck.too_slow],
)
HUNT = settings(CHOSEN, max_examples=500, derandomize=True, phases=[Phase.generate], report_multiple_bugs=False)

NODES = ("n1", "n2", "n3")
CLIENTS = "abcdef"
NETS = [cluster_state.digest(number) for number in range(1, 10)]
VERDICTS = ("passed", "passed", "failed", "undecided")
KEYS = ("", "A" * 43, "B" * 42 + "A")
CLUSTERS = ("0" * 32, "1" * 32)
STEMS = ("e" * 16, "f" * 16)
seeds = st.integers(0, (1 << 20) - 1)


class Dice:
    """Choices; those of a seed and a place in the log, because hypothesis likes to draw the same values again."""

    def __init__(self, seed: int, place: int) -> None:
        self.rng = np.random.default_rng((seed, place))

    def one[T](self, items: Sequence[T]) -> T:
        return items[int(self.rng.integers(len(items)))]

    def often(self) -> bool:
        return self.one((True, True, True, False))


class Commands(RuleBasedStateMachine):
    """One state, one plain one, and the log of all that was sent."""

    def __init__(self) -> None:
        super().__init__()
        self.machine = StateMachine()
        self.state = self.machine.initial()
        self.plain = PlainCluster()
        self.log: list[bytes] = []
        self.sequences: dict[str, int] = {}
        self.at = 1000.0
        self.dice = Dice(0, 0)

    def teardown(self) -> None:
        check_log(self.log, self.state)

    # ---- sending ----

    def send(self, content: bytes, command: asked.CommandEnvelope | None) -> str | None:
        """Any bytes; the job that they queued."""
        before = self.state
        self.log.append(content)
        self.state, result = self.machine.apply(before, content)
        check_step(before, command, self.state, result)
        assert (result.accepted, result.seq, result.job) == self.plain.ask(command)
        assert view_of(self.state) == view_of_plain(self.plain)
        if result.accepted:
            self.check_snapshot()
        return result.job

    def check_snapshot(self) -> None:
        check_round_trip(self.state)

    def ask(self, body: asked.CommandPayload, skip: int = 1, epoch: int | None = None) -> str | None:
        """The next command of some client."""
        client = self.dice.one(CLIENTS)
        self.sequences[client] = self.sequences.get(client, 0) + skip
        return self.submit(client, self.sequences[client], body, epoch)

    def submit(self, client: str, sequence: int, body: asked.CommandPayload, epoch: int | None = None) -> str | None:
        command = asked.CommandEnvelope(client=client, sequence=sequence, at=self.at, epoch=epoch, body=body)
        content = asked.encode(command)
        return self.send(content, asked.decode(content))

    def roll(self, seed: int) -> Dice:
        self.dice = Dice(seed, len(self.log))
        return self.dice

    # ---- nodes ----

    @initialize(seed=seeds)
    def begin(self, seed: int) -> None:
        """Usually a cluster, two members, a third one that wants a name of theirs, and champions or none.

        A second founding and a shared run are rare among the later steps, so many logs have them here.
        """
        dice = self.roll(seed)
        for _ in range(dice.one((0, 1, 2, 2))):
            self.ask(asked.InitClusterId(cluster_id=dice.one(CLUSTERS)))
        for node in ("n1", "n2", "n1"):
            self.ask(asked.Join(node=node, session=self.session(node) + 1, cores=4, public_key=dice.one(KEYS)))
        for game in GAMES:
            for net in NETS[: dice.one((0, 1, 2, 3))]:
                self.learn_from(game, net, "passed", STEMS[0])
                self.ask(cluster_state.promotion(net, expected=self.state.learner(game).champion, game=game))
        self.storm(seed, 15)
        if dice.one((True, False)):
            self.share_run(seed)
        self.storm(seed, 15)

    def session(self, node: str) -> int:
        return self.state.members[node].session if node in self.state.members else 1

    def key(self, node: str) -> str:
        return self.state.members[node].public_key if node in self.state.members else ""

    def ready(self) -> str:
        """A node; usually made a member that takes jobs, as far as the state allows."""
        node = self.dice.one([*self.state.members] * 4 or NODES)
        if self.dice.often():
            if self.state.halt is not None:
                self.ask(asked.ResumeAll(by="me"))
            if node not in self.state.members:
                self.ask(asked.Join(node=node, session=self.session(node), cores=4))
            if self.state.members[node].draining:
                self.ask(asked.Drain(node=node, draining=False))
        return node

    @rule(step=st.sampled_from([-500.0, 0.5, 6.0, 10_000.0]))
    def note_gap(self, step: float) -> None:
        self.at = max(0.0, self.at + step)

    @rule(seed=seeds)
    def change_members(self, seed: int) -> None:
        dice = self.roll(seed)
        node = dice.one(NODES)
        session, off = self.session(node), dice.one((0, 1, 1, 2))
        bodies: Sequence[asked.CommandPayload] = (
            asked.Join(node=node, session=session + off, cores=4, public_key=self.key(node)),
            asked.Join(
                node=node, session=session + off, cores=8, gpus=1, public_key=self.key(node), raft_address="h:1"
            ),
            asked.Join(node=node, session=session + off, cores=4, public_key=dice.one(KEYS)),
            asked.InitClusterId(cluster_id=dice.one(CLUSTERS)),
            asked.ExpireLeases(node=node, session=session + off // 2),
            asked.RemoveMember(node=node),
            asked.SetVoters(voters=(node,)),
            asked.SetVoters(voters=()),
            asked.Drain(node=node),
            asked.Drain(node=node, draining=False),
            asked.HaltAll(by="me", reason="smoke"),
            asked.ResumeAll(by="me"),
        )
        self.ask(dice.one(bodies))

    @rule(seed=seeds)
    def change_tokens(self, seed: int) -> None:
        dice, guest = self.roll(seed), "guest.0123abcd"
        node = dice.one(NODES)
        self.ask(asked.RemoveMember(node=dice.one(NODES)))  # frees a place
        for _ in range(8):
            key, origin = dice.one(KEYS), dice.one(("rented", "invited"))
            admin = {"digest": dice.one("ab"), "node": node, "session": self.session(node)}
            bodies = (
                asked.Invite(node=guest, origin=origin, public_key=key, expires_at=2000),
                asked.AddViewToken(name=guest, digest=key, expires_at=2000),
                asked.Join(node=guest, session=self.session(guest) + 1, cores=4, public_key=key, origin=origin),
                asked.Drain(node=guest),
                asked.SetAdminToken(**admin),
                asked.RevokeAdminToken(**admin),
                asked.ReportTrustedAddress(node=node, session=dice.one((1, 2)), address=dice.one(("", "10.0.0.1"))),
            )
            self.ask(dice.one(bodies))
        self.ask(asked.RemoveMember(node=guest))

    @rule(seed=seeds)
    def change_roles(self, seed: int) -> None:
        dice = self.roll(seed)
        node, role = dice.one(NODES), dice.one((LEADER, LEADER, "T", "X"))
        session = self.session(node) + dice.one((0, 0, 0, 1))
        if dice.often():
            lease_s, term = dice.one((1.0, 20.0)), dice.one((0, 0, 0, 1, 2))
            self.ask(asked.TakeRole(role=role, node=node, session=session, lease_s=lease_s, term=term))
        else:
            self.ask(asked.YieldRole(role=role, node=node, session=session))
        epoch = self.state.epoch
        self.ask(asked.Drain(node=node), epoch=dice.one((epoch, epoch, epoch + 1, 0)))

    # ---- jobs ----

    def some_job(self, *, assigned: bool) -> Job | None:
        """A job, usually one that can take such orders."""
        active = [it for it in self.state.jobs.active.values() if (it.status in ASSIGNED) == assigned]
        anything = [*self.state.jobs.active.values(), *self.state.jobs.finished.values()]
        found = active if active and self.dice.often() else anything
        return self.dice.one(found) if found else None

    def outcome(self, job: Job, net: str, verdict: str, result: str) -> Any:
        ratings = self.dice.one(((), (cluster_state.rating(net),)))
        made: dict[str, SelfplayOutcome | TrainingOutcome | GauntletOutcome | CanaryOutcome] = {
            "selfplay": cluster_state.selfplay_outcome(),
            "training": cluster_state.training_outcome(net),
            "gauntlet": cluster_state.gauntlet_outcome(verdict, result, ratings, job.game),
            "canary": cluster_state.canary_outcome(ratings=ratings),
        }
        return made.get(job.kind, RivalTrainingOutcome(steps=1))

    @rule(seed=seeds)
    def enqueue(self, seed: int) -> None:
        dice = self.roll(seed)
        game, kind = dice.one(list(GAMES)), dice.one(("selfplay", "selfplay", "training", "canary", "gauntlet"))
        learner = self.state.learner(game)
        task: Any = cluster_state.selfplay(game)
        if kind == "training":
            task = cluster_state.training(game, gate=GauntletOptions() if dice.often() else None)
        if kind == "canary":
            task = cluster_state.canary(learner.champion if learner.champion and dice.often() else dice.one(NETS), game)
        if kind == "gauntlet":
            task = next((it.task for it in self.state.jobs.active_for_game(game, kind)), task)
        self.ask(asked.Enqueue(task=task, priority=5, attempts_max=dice.one((1, 1, 2))))

    @rule(seed=seeds)
    def assign(self, seed: int) -> None:
        dice = self.roll(seed)
        if found := self.some_job(assigned=False):
            node = self.ready()
            self.ask(asked.Assign(job=found.id, node=node, session=self.session(node) + dice.one((0, 0, 0, 1))))

    def orders(self, job: Job, fence: int) -> Sequence[asked.CommandPayload]:
        """What nodes and people say of a job that is assigned, now and then with an outcome of another kind."""
        outcome = self.outcome(job, self.dice.one(NETS), self.dice.one(VERDICTS), self.dice.one(STEMS))
        wrong = cluster_state.canary_outcome() if job.kind == "selfplay" else cluster_state.selfplay_outcome()
        wait_s = self.dice.one((None, 5.0, 0.0))
        available = SelfplayCount(games=1, rows=2) if fence % 2 else None
        return (
            asked.Complete(job=job.id, fence=fence, outcome=outcome),
            asked.Complete(job=job.id, fence=fence, outcome=outcome if self.dice.often() else wrong),
            asked.Fail(job=job.id, fence=fence, reason="it broke", retry_after_s=wait_s, available=available),
            asked.RequeueJob(job=job.id, fence=fence, reason=""),
            asked.Cancel(job=job.id, reason=""),
        )

    @rule(seed=seeds)
    def order(self, seed: int) -> None:
        """An order, now and then with a wrong fence."""
        dice = self.roll(seed)
        if found := self.some_job(assigned=True):
            fence = max(0, found.fence + dice.one((0, 0, 0, 0, 1, -1)))
            self.ask(dice.one((asked.MarkJobStarted(job=found.id, fence=fence), *self.orders(found, fence))))

    @rule(seed=seeds)
    def work(self, seed: int) -> None:
        """A node takes what waits and begins; it may be gone in the middle; its last word comes twice."""
        dice = self.roll(seed)
        found = self.some_job(assigned=False)
        if found is None:
            return
        node = self.ready()
        session = self.session(node)
        self.ask(asked.Assign(job=found.id, node=node, session=session))
        fence = self.state.seq
        if dice.often():
            self.ask(asked.MarkJobStarted(job=found.id, fence=fence))
        ends: Sequence[asked.CommandPayload] = (
            asked.Join(node=node, session=session + 1, cores=4, public_key=self.key(node)),
            asked.ExpireLeases(node=node, session=session),
            asked.RemoveMember(node=node),
        )
        if dice.one((True, False)):
            self.ask(dice.one(ends))
        last = dice.one(self.orders(found, fence))
        for _ in range(2):
            self.ask(last)

    @rule(seed=seeds)
    def share_run(self, seed: int) -> None:
        """A training run reports its pace and gets child jobs; then it may end."""
        dice = self.roll(seed)
        task = cluster_state.training(dice.one(list(GAMES))).model_copy(update={"size": "nano"})
        self.ask(
            asked.Enqueue(
                task=task.model_copy(update={"rival_size": dice.one((None, "micro"))}), priority=5, pinned_node=NODES[0]
            )
        )
        node = self.ready()
        for run in self.state.jobs.active_for_game(task.game, "training"):
            self.ask(asked.Assign(job=run.id, node=node, session=self.session(node)))
            fence = self.state.jobs.active[run.id].fence
            for size in ("nano", dice.one(("nano", "micro"))):
                self.ask(
                    asked.ReportSoloTrainingTime(
                        job=run.id, fence=fence, pace=jobs.SoloTrainingTime(size=size, alone_s=9)
                    )
                )
                helper = TrainingHelperTask(
                    run=run.id, training=task, run_fence=fence, rank=dice.one((1, 2)), world_size=3
                )
                child = dice.one((helper, RivalTrainingTask(run=run.id, training=task, node=node)))
                if (name := self.ask(asked.Enqueue(task=child, priority=5))) and dice.often():
                    self.ask(asked.Assign(job=name, node=node, session=self.session(node)))
            if dice.often():
                self.ask(dice.one(self.orders(run, fence)))

    @rule(seed=seeds)
    def run_experiment(self, seed: int) -> None:
        send_experiment_commands(self, self.roll(seed))

    # ---- learning ----

    @rule(seed=seeds)
    def learn(self, seed: int) -> None:
        dice = self.roll(seed)
        self.learn_from(dice.one(list(GAMES)), dice.one(NETS), dice.one(VERDICTS), dice.one(STEMS))

    def learn_from(self, game: str, net: str, verdict: str, result: str) -> None:
        """A training and its gauntlet, from the queue to the verdict, as far as the state allows."""
        self.ask(asked.Enqueue(task=cluster_state.training(game, gate=GauntletOptions(anchors_max=2)), priority=5))
        job: str | None = next((it.id for it in self.state.jobs.active_for_game(game, "training")), None)
        for _ in range(2):
            found = self.state.jobs.active.get(job or "")
            if found is None or found.status in ASSIGNED:
                return
            node = self.ready()
            self.ask(asked.Assign(job=found.id, node=node, session=self.session(node)))
            fence = self.state.jobs.active[found.id].fence
            if found.kind == "gauntlet":
                self.ask(
                    asked.QualifyCandidate(job=found.id, fence=fence, games=64, wins=self.dice.one((10, 17, 20, 40)))
                )
            outcome = self.outcome(found, net, verdict, result)
            job = self.ask(asked.Complete(job=found.id, fence=fence, outcome=outcome))

    @rule(seed=seeds)
    def qualify(self, seed: int) -> None:
        dice = self.roll(seed)
        gauntlets = [it for game in GAMES for it in self.state.jobs.active_for_game(game, "gauntlet")]
        if gauntlets:
            found = dice.one([it for it in gauntlets if it.status in ASSIGNED] or gauntlets)
            fence, wins = found.fence + dice.one((0, 0, 1)), dice.one((10, 17, 20, 40))
            self.ask(asked.QualifyCandidate(job=found.id, fence=fence, games=64, wins=wins))

    @rule(seed=seeds)
    def judge(self, seed: int) -> None:
        """A net is judged again; a blocked one, if there is one, passes; people may meddle with others meanwhile."""
        dice = self.roll(seed)
        learner = self.state.learner(dice.one(list(GAMES)))
        known = [it for it in learner.nets if it != learner.champion] or NETS
        net = dice.one([it for it in learner.blocked if it in known] or known if dice.often() else [*known, *NETS])
        judge = asked.QueueGauntlet(game=learner.game, candidate=net, seed=7, form=GauntletOptions(anchors_max=1))
        name = self.ask(judge)
        job = self.state.jobs.active.get(name or "")
        if job is None or not dice.often():
            return
        node, old = self.ready(), learner.champion
        self.ask(asked.Assign(job=job.id, node=node, session=self.session(node)))
        fence = self.state.jobs.active[job.id].fence
        blocked = net in learner.blocked
        if old is not None and not blocked and dice.one((True, False)):
            self.ask(cluster_state.promotion(net, expected=old, how="manual", game=learner.game))
            self.ask(cluster_state.rollback(expected=net, to=old, game=learner.game))
        self.ask(asked.QualifyCandidate(job=job.id, fence=fence, games=64, wins=40))
        outcome = self.outcome(job, net, "passed" if blocked else dice.one(VERDICTS), STEMS[0])
        self.ask(asked.Complete(job=job.id, fence=fence, outcome=outcome))
        self.ask(cluster_state.promotion(net, expected=old, evidence=STEMS[0], game=learner.game))

    @rule(seed=seeds)
    def crown(self, seed: int) -> None:
        """Whoever passed asks to be champion, usually with its own evidence."""
        dice = self.roll(seed)
        learner = self.state.learner(dice.one(list(GAMES)))
        passed = [net for net in learner.nets.values() if net.status == "passed"]
        if passed:
            net = dice.one(passed)
            evidence = net.gauntlet if dice.often() else "a" * 16
            self.ask(
                cluster_state.promotion(net.sha256, expected=learner.champion, evidence=evidence, game=learner.game)
            )

    @rule(seed=seeds)
    def promote(self, seed: int) -> None:
        dice = self.roll(seed)
        learner = self.state.learner(dice.one(list(GAMES)))
        net = dice.one([*learner.nets, NETS[-1]])
        expected = dice.one((learner.champion, dice.one([None, *NETS])))
        how = dice.one(("gate", "manual", "manual"))
        self.ask(cluster_state.promotion(net, expected=expected, how=how, game=learner.game))

    @rule(seed=seeds)
    def roll_back(self, seed: int) -> None:
        dice = self.roll(seed)
        learner = max((self.state.learner(game) for game in GAMES), key=lambda it: len(it.reigns) - dice.one((0, 9)))
        former = [*(reign.sha256 for reign in learner.reigns if reign.sha256 != learner.champion), dice.one(NETS)]
        expected = learner.champion if learner.champion and dice.often() else dice.one(NETS)
        self.ask(cluster_state.rollback(expected=expected, to=dice.one(former), game=learner.game))

    @rule(seed=seeds)
    def watch(self, seed: int) -> None:
        """A champion's canary from the queue to its end, if the state allows; another champion may come first."""
        dice = self.roll(seed)
        learner = self.state.learner(dice.one(list(GAMES)))
        if learner.champion is None:
            return
        self.ask(asked.Enqueue(task=cluster_state.canary(learner.champion, learner.game), priority=5, attempts_max=2))
        found = next(
            (it for it in self.state.jobs.active_for_game(learner.game, "canary") if it.status not in ASSIGNED), None
        )
        if found is None:
            return
        node = self.ready()
        self.ask(asked.Assign(job=found.id, node=node, session=self.session(node)))
        fence = self.state.jobs.active[found.id].fence
        if not dice.often():
            self.ask(
                cluster_state.promotion(dice.one(NETS), expected=learner.champion, how="manual", game=learner.game)
            )
        self.ask(dice.one(self.orders(found, fence)))

    @rule(seed=seeds)
    def count(self, seed: int) -> None:
        dice = self.roll(seed)
        game, net, number = dice.one(list(GAMES)), dice.one(NETS), dice.one(range(4))
        data = SelfplayCount(games=number, rows=3 - number, evaluations=number, newest_at=number / 2)
        bodies: Sequence[asked.CommandPayload] = (
            asked.ReportSelfplayCount(game=game, node=dice.one(NODES), count=data),
            asked.AddNet(game=game, sha256=net, size_bytes=3, version=0, parent=None),
            asked.SuspendAutoRollbacks(game=game, reason=dice.one(("", "two in a day", "three in a day"))),
        )
        self.ask(dice.one(bodies))
        self.ask(asked.SetBaseline(game=game, sha256=net, baseline={"elo": number or None}))
        texts = (None, "", "a", "b")
        self.ask(asked.LabelNet(game=game, sha256=net, name=dice.one(texts), note=dice.one(texts)))
        if not dice.often():
            self.ask(
                asked.QueueGauntlet(game=game, candidate=net, seed=7, form=GauntletOptions(asked=True, dry_run=True))
            )

    @rule(seed=seeds)
    def change_settings(self, seed: int) -> None:
        dice, revision = self.roll(seed), self.state.settings.revision if self.state.settings else 0
        expected, values = dice.one((revision, revision, 0, revision + 1)), {dice.one("abc"): dice.one((1, "x", None))}
        self.ask(
            asked.ChangeSettings(expected=expected, values=values, unset=(dice.one("abc"),), by="me", source="set")
        )
        game, strategy = dice.one(list(GAMES)), dice.one(("broadcast", "auto"))
        self.ask(asked.SetSyncStrategy(game=game, sha256=dice.one(NETS), strategy=strategy))

    # ---- what a network does ----

    @rule(seed=seeds)
    def again(self, seed: int) -> None:
        """A command from the log once more: one of the latest, or any."""
        content = self.roll(seed).one(self.dice.one((self.log, self.log[-4:])))
        try:
            command = asked.decode(content)
        except ValueError:
            command = None
        self.send(content, command)

    @rule(seed=seeds)
    def overtake(self, seed: int) -> None:
        """A later command of a client comes first."""
        dice = self.roll(seed)
        self.ask(asked.Drain(node=dice.one(NODES), draining=False), skip=2)
        last = asked.decode(self.log[-1])
        self.submit(last.client, last.sequence - 1, asked.HaltAll(by="me", reason="late"))

    @rule(content=st.binary(max_size=8))
    def noise(self, content: bytes) -> None:
        """Bytes that are no command."""
        self.send(content, None)

    # ---- everything at once ----

    @rule(seed=seeds, steps=st.integers(5, 15))
    def storm(self, seed: int, steps: int) -> None:
        """Steps of all kinds, drawn by dice: hypothesis prefers a few kinds of rules in each of its runs."""
        ways = [
            self.change_members, self.change_roles, self.change_roles, self.enqueue, self.assign, self.order,
            self.work, self.work, self.learn, self.learn, self.qualify, self.judge, self.judge, self.crown,
            self.crown, self.promote, self.promote, self.roll_back, self.watch, self.count, self.again, self.overtake,
            self.share_run,
        ]  # fmt: skip
        for number in range(steps):
            Dice(seed, len(self.log) + number).one(ways)(seed)


@pytest.fixture(autouse=True)
def little_is_remembered(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, (module, constant) in LIMITS.items():
        monkeypatch.setattr(module, constant, LEAST[name])


def test_the_state_does_what_the_plain_one_does():
    run_state_machine_as_test(Commands, settings=CHOSEN)


def plant(monkeypatch: pytest.MonkeyPatch, function: Callable[..., Any], old: str, new: str) -> None:
    """A bug in the shipped code: the function with a piece of its source replaced, until the test ends."""
    source = textwrap.dedent(inspect.getsource(function))
    assert source.count(old) == 1, f"{function.__name__} does not hold {old!r} once"
    assert isinstance(function, FunctionType)
    names = dict(function.__globals__)
    exec(compile(source.replace(old, new), inspect.getfile(function), "exec"), names)
    monkeypatch.setattr(function, "__code__", names[function.__name__].__code__)


BUGS: dict[str, tuple[Callable[..., Any], str, str]] = {
    "a node's end takes the jobs of all": (jobs.revoke_node_leases, "jobs.on(node)", "jobs.active.values()"),
    "an assignment keeps the old fence": (jobs.assign, "fence=fence, ", ""),
    "an ended job stays in the queue": (jobs._finish_job, "del active[job.id]", "pass"),
    "the gate promotes who is blocked": (learners.promote, "reign.sha256 in learner.blocked", "False"),
    "a helper outlives its run": (
        reducer._cancel_orphaned_child_jobs,
        "find_orphaned_child_jobs(change.state.jobs)",
        "()",
    ),
    "a reign goes on counting": (learners._start_reign, '"judged": 0,', ""),
    "a refusal half way leaves traces": (
        reducer.apply,
        "change.state = state\n        result = CommandResult(",
        "result = CommandResult(",
    ),
    "a repetition is done again": (reducer.apply, "command.sequence <= previous", "command.sequence < previous"),
    "who asks often is forgotten": (append_bounded, "rows.pop(name, None)", "pass"),
    "a new life keeps the old one's leases": (reducer._join_member, "payload.session,", "0,"),
    "a cluster is founded twice": (reducer._init_cluster_id, "if change.state.cluster_id:", "if False:"),
    "anybody takes a node's name": (members.join, 'previous.public_key not in {"", member.public_key}', "False"),
    "a current net is not told": (reducer.WorkingState.set_learner, "learner.current != before.current", "False"),
}


class StepChecksOnly(Commands):
    """The same commands without snapshots and replays, which take half the time and which no planted bug needs."""

    def check_snapshot(self) -> None:
        pass

    def teardown(self) -> None:
        pass


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug: str, monkeypatch: pytest.MonkeyPatch):
    plant(monkeypatch, *BUGS[bug])
    with pytest.raises(AssertionError):
        run_state_machine_as_test(StepChecksOnly, settings=HUNT)
