"""The machine of bytes: dumps, foreign forms, hostile bytes."""

import json
from collections.abc import Iterator

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, ValidationError

from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.state import commands as asked
from managers.state.cluster_state import ClientLastResult, ClusterState, CommandResult, StateTransition
from managers.state.commands import CommandEnvelope, decode, encode
from managers.state.records.base import TEXT_MAX
from managers.state.records.experiments import ExperimentArm
from managers.state.records.jobs import Job
from managers.state.records.ladder_ratings import RatingBaseline, RatingLink, RatingTask
from managers.state.records.learners import Learner, NetRecord, SelfplayCount, TimestampedCanaryResults
from managers.state.records.tasks import (
    AblationResult,
    GauntletOptions,
    SelfplayOpponent,
    SelfplayTask,
    TrainingOutcome,
    TrainingTask,
    TrialOutcome,
    TrialPlayer,
    TrialTask,
)
from managers.state.state_machine import StateMachine
from ringrift_core.errors import StorageError
from tests.property.state_model.plain_experiments import DESIGN, PLAN
from tests.support.builders.cluster_state import (
    GAME,
    GAME_OF_THREE,
    OTHER_GAME,
    StateBuilder,
    canary,
    canary_outcome,
    digest,
    gauntlet_outcome,
    promotion,
    rating,
    rating_outcome,
    rollback,
    selfplay,
    selfplay_outcome,
    training,
    training_outcome,
)
from tests.support.builders.run_history import train_with_curve

MACHINE = StateMachine()
BODY = asked.ReportSelfplayCount(game=GAME, node="n1", count=SelfplayCount(games=1))
COMMAND = encode(CommandEnvelope(client="a", sequence=1, at=5.0, body=BODY))
# the fields of these that the records of a full state leave as they are, and why
NEVER_OTHER = {
    ("Learner", "search_gain"),  # only migrated states have it
    ("ClusterState", "form"),  # there is one
    ("CommandResult", "transitions"),  # happened once, are not kept
    ("CommandResult", "reason"),  # the state stores the code
    *((name, "kind") for name in ("SelfplayTask", "TrainingTask", "GauntletTask", "CanaryTask")),
    *((name, "kind") for name in ("SelfplayOutcome", "TrainingOutcome", "GauntletOutcome", "CanaryOutcome")),
    *((name, "kind") for name in ("TrialTask", "TrialOutcome", "RatingTask", "RatingOutcome")),
}


@pytest.fixture(scope="module")
def full() -> ClusterState:
    """A state in which every field of every record is something else than its default somewhere."""
    cluster = StateBuilder()
    a, b, c, d = map(digest, range(4))
    cluster.do(asked.InitClusterId(cluster_id="a" * 32))
    _join_fully(cluster)
    cluster.do(asked.TakeRole(role="LEADER", node="n1", session=3, lease_s=30, term=2))
    cluster.do(asked.SetVoters(voters=("n1",)))
    _train_everything(cluster, a)
    cluster.add_champion(b)
    cluster.add_champion(c)
    cluster.do(rollback(expected=c, to=b))
    outcome = gauntlet_outcome(ratings=(rating(d),))
    ablation = AblationResult(opponent="no_net", games=2, wins=1, share=0.5, low=0, high=1, outcome="undecided")
    outcome = outcome.model_copy(update={"ablations": (ablation,), "champion_share": 0.5})
    job = cluster.add_candidate(d)
    cluster.do(asked.Complete(job=job, fence=cluster.lease(job), outcome=outcome))
    job = cluster.enqueue(canary(b))
    cluster.do(asked.Fail(job=job, fence=cluster.lease(job), reason="it broke", retry_after_s=None))
    for _ in range(2):
        job = cluster.enqueue(canary(b, search=2))
        cluster.do(asked.Complete(job=job, fence=cluster.lease(job), outcome=canary_outcome(ratings=(rating(b),))))
    cluster.do(
        asked.ReportSelfplayCount(
            game=GAME, node="n1", count=SelfplayCount(games=5, rows=6, evaluations=7, newest_at=8)
        )
    )
    cluster.count_games(5, game=OTHER_GAME)
    job = cluster.enqueue_training(OTHER_GAME)
    cluster.do(asked.Fail(job=job, fence=cluster.lease(job), reason="", retry_after_s=None, available=SelfplayCount()))
    cluster.do(asked.ChangeSettings(expected=0, values={"seed": 2, "games": (GAME,)}, by="me", source="set"))
    cluster.do(asked.SuspendAutoRollbacks(game=GAME, reason="two in a day"))
    links = (RatingLink(sha256=a, elo=2500, margin=50, bound="lower"),)
    strangers = {"strangers": ("heuristic:16",), "games": 2, "wins": 1}
    rated = rating_outcome(
        2600, bound="lower", fails_no_net_baseline=True, vs_strangers=strangers, baseline_strangers={a: strangers}
    )
    baseline = RatingBaseline(sha256=a, **rated.model_dump(exclude={"kind", "baseline_strangers"}))
    task = RatingTask(
        game=GAME, model=b, bundled="expert-v2", links=links, games=2, quick=True, no_net_baseline=True, seed=1,
        baselines=(baseline,), long_match_games=8, stranger_games=8,
    )  # fmt: skip
    cluster.complete(cluster.enqueue(task), rated)
    _run_experiment(cluster, a)
    _queue_everything(cluster, a)
    cluster.start_job(cluster.enqueue(task))
    cluster.add_champion(c, GAME_OF_THREE)
    cluster.fail_job(cluster.add_candidate(d, GAME_OF_THREE))
    cluster.do(asked.AddNet(game=GAME_OF_THREE, sha256=a, size_bytes=1, version=0, parent=b, samples_total=5))
    cluster.do(asked.Drain(node="n1"))
    cluster.do(asked.HaltAll(by="me", reason="smöke"))
    cluster.submit(asked.HaltAll(by="me", reason=""), "refused")
    cluster.submit(asked.Enqueue(task=selfplay(), priority=1), "queued a job")
    return cluster.state


def _join_fully(cluster: StateBuilder) -> None:
    body = asked.Join(
        node="n1",
        session=3,
        cores=8,
        gpus=1,
        memory_bytes=1 << 40,
        public_key="A" * 43,
        addresses=("n1:8770",),
        raft_address="n1:8771",
        spot=True,
        protocol=1,
        rules="0a1b",
    )
    cluster.do(body)
    cluster.do(asked.SetSyncStrategy(game=GAME, sha256="a" * 64, strategy="broadcast"))
    cluster.do(asked.ReportTrustedAddress(node="n1", session=3, address="10.0.0.1", gpu_model="RTX 4090"))
    cluster.invite("guest.bbbbbbbb")
    cluster.invite("guest.00000001")
    cluster.invite("guest.aaaaaaaa")
    cluster.do(asked.SetWithdrawal(node="guest.aaaaaaaa", withdrawal={"at": 5, "reason": "false games"}))
    cluster.do(asked.SetRentalPauses(games=(GAME,)))
    cluster.do(asked.SetRentalEnd(at=cluster.now))
    cluster.do(asked.RequestFinalTests())
    cluster.do(asked.Drain(node="guest.00000001"))
    cluster.do(asked.AddViewToken(name="guest.00000002", digest="A" * 43, expires_at=2_000_000))
    cluster.do(asked.SetAdminToken(digest=digest(1), node="n1", session=3))
    cluster.join("guest.10000003")
    cluster.join("guest.10000004")
    cluster.do(asked.ReportSelfplayCount(game=GAME, node="guest.10000004", count={"games": 1}))
    cluster.do(asked.RemoveMember(node="guest.10000004"))
    cluster.join("removed")
    cluster.do(asked.RemoveMember(node="removed", is_final=True))


def _train_everything(cluster: StateBuilder, net: str) -> None:
    form = GauntletOptions(
        games=30,
        games_max=300,
        random=0.8,
        heuristic=0.5,
        champion=0.4,
        qualify_games=32,
        anchors_max=1,
        priority=9,
        attempts_max=4,
        asked=True,
        sims=16,
    )
    task = TrainingTask(
        sized_for="gpu", net_version=2, window=13,
        game=GAME, parent=digest(77), size="nano", seed=9, steps=10, rows_made=11, games_made=12, batch=64,
        learning_rate=1e-3, weight_decay=1e-5, ema=0.99, root_share=0.1, ownership_weight=0.2, score_weight=0.25,
        passes=3.5, max_age_hours=1.5, save_every=10, precision="fp32", gate=form, rival_size="micro",
    )  # fmt: skip
    made = TrainingOutcome(
        **{**training_outcome(net).model_dump(), "arch": "micro", "losses": {"policy": 1.25, "value": 1 / 3}}
    )
    job = cluster.enqueue(task)
    fence = cluster.lease(job)
    cluster.do(asked.ReportSoloTrainingTime(job=job, fence=fence, pace={"size": "nano", "alone_s": 9.5}))
    result = cluster.do(asked.Complete(job=job, fence=fence, outcome=made))
    assert result.job is not None
    outcome = gauntlet_outcome(ratings=(rating(net),))
    cluster.do(asked.Complete(job=result.job, fence=cluster.lease(result.job), outcome=outcome))
    cluster.do(promotion(net, expected=None))


def _run_experiment(cluster: StateBuilder, net: str) -> None:
    players = (TrialPlayer(net=net, search=":8"), DESIGN.players[0])
    design = DESIGN.model_copy(update={"players": players, "runs": (training(),) * 2, "needs_gpu": True})
    arms = (ExperimentArm(label="a", settings={"seed": 3}),) * 2
    cluster.do(asked.StartExperiment(plan=PLAN.model_copy(update={"design": design, "arms": arms})))
    cluster.do(asked.ReportExperimentSlots(experiment=1, busy=1, slots=2))
    job = cluster.enqueue(TrialTask(**dict(design), experiment=1, number=1))
    curve = [{"step": 1, "total": 3, "policy": 2, "value": 1}]
    cluster.complete(job, TrialOutcome(counts=[(3, 0, 0)], diverged=[1], curves=[curve]), took_s=5)
    cluster.do(asked.EndExperiment(experiment=1, status="failed", reason="it broke"))
    change = asked.ChangeSettings(expected=1, values={"seed": 3}, by="me", source="set")
    cluster.do(asked.AdoptVariant(experiment=1, variant=1, change=change))


def _queue_everything(cluster: StateBuilder, net: str) -> None:
    task = SelfplayTask(
        game=GAME, model=net, games=50, sims=8, cheap_sims=4, full_share=0.25, opening_max=2, drawn_decisions=3,
        opponents=(SelfplayOpponent(model="random", share=0.125),), search_version=2, target_weight=20,
    )  # fmt: skip
    done = cluster.enqueue(task)
    cluster.do(asked.Complete(job=done, fence=cluster.lease(done), outcome=selfplay_outcome()))
    train_with_curve(cluster, 99)
    unlucky = cluster.enqueue(selfplay())
    cluster.do(asked.Fail(job=unlucky, fence=cluster.lease(unlucky), reason="it broke", cause="out_of_memory"))
    cluster.do(
        asked.Enqueue(
            task=training(gate=GauntletOptions(dry_run=True)), priority=1, cores=2, attempts_max=7, pinned_node="n1"
        )
    )
    cluster.do(asked.SetBaseline(game=GAME, sha256=net, baseline={"elo": 1850, "search": 2, "scale": "ladder"}))
    cluster.do(asked.LabelNet(game=GAME, sha256=net, name="baseline", note="the first"))
    cluster.count_games(5, game="square19_4p")
    cluster.do(asked.AddNet(game="square19_4p", sha256=net, size_bytes=1, version=1, parent=None))
    bundled_promotion = build_bundled_promotion(cluster.learner("square19_4p"), net)
    cluster.do(bundled_promotion.model_copy(update={"is_automatic": True}))
    running = cluster.enqueue(selfplay())
    cluster.lease(running)
    cluster.do(asked.ExpireLeases(node="n1", session=3))
    cluster.do(asked.MarkJobStarted(job=running, fence=cluster.lease(running, gpus=1)))


def test_a_state_is_the_same_after_a_dump_and_a_load(full: ClusterState):
    dump = MACHINE.dump(full)
    loaded = MACHINE.load(dump)
    assert loaded == full
    assert MACHINE.dump(loaded) == dump, "the order of its tables too, which decides what is forgotten first"


def test_the_round_trip_saw_every_field(full: ClusterState):
    """A field that is always at its default could be lost in a dump and nobody would see it."""
    other, known = set(), set()
    for record in records_in(full):
        for name, field in type(record).model_fields.items():
            known.add((type(record).__name__, name))
            if getattr(record, name) != field.get_default(call_default_factory=True, validated_data={}):
                other.add((type(record).__name__, name))
    assert known - other == NEVER_OTHER
    assert {type(it) for it in records_in(full)} >= {
        Job,
        NetRecord,
        TimestampedCanaryResults,
        Learner,
        ClientLastResult,
        CommandResult,
    }
    assert StateTransition not in {type(it) for it in records_in(full)}


def test_a_new_state_knows_nobody_and_nothing():
    assert MACHINE.initial() == ClusterState()
    assert MACHINE.load(MACHINE.dump(MACHINE.initial())) == MACHINE.initial()
    assert MACHINE.initial().seq == 0


# ---- damaged dumps ----


@pytest.mark.parametrize("content", [b"", b"null", b"[]", b"{", b"\xff\xfe", b"[" * 100_000, b'{"unknown": 1}'])
def test_what_is_no_dump_is_a_storage_error(content):
    with pytest.raises(StorageError, match="no state: "):
        MACHINE.load(content)


def test_a_cut_dump_is_a_storage_error(full: ClusterState):
    dump = MACHINE.dump(full)
    for length in range(0, len(dump), len(dump) // 50):
        with pytest.raises(StorageError):
            MACHINE.load(dump[:length])


def test_a_dump_of_another_form_is_a_storage_error():
    with pytest.raises(StorageError, match="state schema 99"):
        MACHINE.load(b'{"form": "ringrift.state/99"}')


@pytest.mark.parametrize(
    ("field", "value"),
    [("seq", -1), ("now", None), ("learners", {"x": {"game": "hex9_2p"}}), ("halt", {"by": "me"}), ("jobs", [])],
)
def test_a_dump_that_holds_the_impossible_is_a_storage_error_that_names_the_place(full: ClusterState, field, value):
    content = json.loads(MACHINE.dump(full))
    content[field] = value
    with pytest.raises(StorageError, match=f"no state: {field}"):
        MACHINE.load(json.dumps(content).encode())


# ---- commands as bytes ----


def test_a_command_is_the_same_after_its_bytes():
    command = CommandEnvelope(client="a", sequence=1, at=5.25, body=BODY)
    assert decode(encode(command)) == command


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (b"", b"x", "Invalid JSON"),
        (b"hex8_2p", b"hex9_2p", "unknown game 'hex9_2p'"),
        (b'"count_data"', b'"count_sheep"', "body: "),
        (b'"sequence":1', b'"sequence":0', "sequence: "),
        (b'"at":5.0', b'"at":NaN', "at: "),
        (b'"at":5.0', b'"at":1e11', "at: "),
        (b'"at":5.0', b'"at":-1', "at: "),
        (b'"client":"a"', b'"client":""', "client: "),
        (b'"games":1', b'"games":4611686018427387904', "games: "),
        (b'"games":1', b'"geese":1', "geese: "),
        (b'"n1"', b'"\\ud800"', "Invalid JSON"),
    ],
)
def test_bytes_that_are_no_command_are_refused_with_the_place(old, new, reason):
    content = COMMAND.replace(old, new, 1) if old else new
    state, result = MACHINE.apply(MACHINE.initial(), content)
    assert state == MACHINE.initial()
    assert not result.accepted
    assert result.reason.startswith("invalid command: ")
    assert reason in result.reason


def test_a_refusal_of_bytes_is_a_text_that_fits():
    content = COMMAND.replace(b'"games"', b'"' + b"x" * 10_000 + b'"')
    _, result = MACHINE.apply(MACHINE.initial(), content)
    assert not result.accepted
    assert len(result.reason) <= TEXT_MAX


def test_a_long_reason_is_shortened_once():
    command = CommandEnvelope(client="a", sequence=1, at=5.0, body=asked.HaltAll(by="me", reason="x" * 5000))
    assert isinstance(command.body, asked.HaltAll)
    assert len(command.body.reason) == TEXT_MAX
    assert command.body.reason.endswith("…")
    assert decode(encode(command)) == command


@given(st.binary(max_size=200))
@settings(max_examples=50, deadline=None, derandomize=True)
def test_no_bytes_raise(content: bytes):
    state, result = MACHINE.apply(MACHINE.initial(), content)
    assert (state, result.accepted) == (MACHINE.initial(), False)


@given(st.data())
@settings(max_examples=150, deadline=None, derandomize=True)
def test_no_damage_to_a_command_raises(data: st.DataObject):
    content = bytearray(data.draw(st.sampled_from(SAMPLES)))
    for _ in range(data.draw(st.integers(1, 3))):
        at = data.draw(st.integers(0, len(content) - 1))
        content[at : at + data.draw(st.integers(0, 4))] = data.draw(st.binary(max_size=4))
    state, result = MACHINE.apply(MACHINE.initial(), bytes(content))
    assert result.accepted == (state.seq == 1)
    try:
        assert MACHINE.load(MACHINE.dump(state)) == state
    except StorageError as error:  # pragma: no cover
        raise AssertionError(f"a state that does not load, by {bytes(content)!r}") from error


def test_what_is_damaged_is_sound_before():
    for content in SAMPLES:
        with pytest.raises(ValidationError):
            decode(content[:-1])
        assert encode(decode(content)) == content


def _command(body: asked.CommandPayload) -> bytes:
    return encode(CommandEnvelope(client="a", sequence=1, at=5.0, body=body))


SAMPLES = (
    COMMAND,
    _command(asked.Enqueue(task=training(gate=GauntletOptions()), priority=3)),
    _command(asked.Enqueue(task=selfplay(), priority=3)),
    _command(asked.Complete(job="j", fence=3, outcome=gauntlet_outcome(ratings=(rating(digest(3)),)))),
    _command(asked.Complete(job="j", fence=3, outcome=canary_outcome())),
    _command(asked.Join(node="n1", session=1, cores=2)),
    _command(asked.AddNet(game=GAME, sha256=digest(1), size_bytes=2, version=1, parent=None)),
    _command(rollback(expected=digest(1), to=digest(2))),
    _command(asked.HaltAll(by="me", reason="smöke")),
)


def records_in(value: object) -> Iterator[BaseModel]:
    if isinstance(value, BaseModel):
        yield value
        for name in type(value).model_fields:
            yield from records_in(getattr(value, name))
    elif isinstance(value, dict):
        for item in value.values():
            yield from records_in(item)
    elif isinstance(value, tuple):
        for item in value:
            yield from records_in(item)


OLD_JOIN = (  # of a version whose nodes had no keys, as it stands in logs
    b'{"version":1,"client":"n1/1/JOIN","sequence":1,"at":5.0,"body":{"kind":"join","node":"n1","session":1,'
    b'"cores":2,"gpus":0,"memory_bytes":7}}'
)
OLD_STATE = (
    b'{"form":"ringrift.state/1","seq":1,"now":5.0,"jobs":{"active":{},"finished":{}},"learners":{},"members":{"n1":'
    b'{"node":"n1","session":1,"cores":2,"gpus":0,"memory_bytes":7,"joined_at":5.0,"draining":false}},"roles":{},'
    b'"halt":null,"answered":{"n1/1/JOIN":{"sequence":1,"result":{"accepted":true,"seq":1,"reason":"","job":null,'
    b'"transitions":[]}}}}'
)


def test_logs_and_dumps_from_before_keys_and_cluster_ids_are_read_and_go_on():
    state, result = MACHINE.apply(MACHINE.initial(), OLD_JOIN)
    assert result.accepted
    assert state == MACHINE.load(OLD_STATE)
    assert (state.cluster_id, state.members["n1"].public_key) == ("", "")
    bodies: tuple[asked.CommandPayload, ...] = (
        asked.InitClusterId(cluster_id="a" * 32),
        asked.Join(node="n1", session=2, cores=2, public_key="A" * 43),
    )
    for sequence, body in enumerate(bodies, 1):
        state, result = MACHINE.apply(
            state, encode(CommandEnvelope(client="n1/2", sequence=sequence, at=6.0, body=body))
        )
        assert result.accepted
