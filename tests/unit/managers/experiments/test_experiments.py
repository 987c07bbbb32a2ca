"""Experiments with the real planner, deciders and state, in virtual time."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.trial_scheduler import decide_experiments
from managers.events.event_text import describe_event, event_importance
from managers.events.transition_events import derive_events
from managers.experiments.planner import plan_experiment
from managers.experiments.report_builder import build_curves, build_report
from managers.experiments.schemas import AdoptRequest, ExperimentRequest
from managers.jobs.outcome_parser import build_complete_command
from managers.runtime.live_settings import resolve_settings
from managers.state import commands
from managers.state.records.experiments import EXPERIMENTS_MAX, RUNNING_MAX
from managers.state.records.tasks import TrialOutcome
from p2p.api.admin.experiments import _choose_variant_to_adopt
from p2p.cli.experiment.node_connection import ExperimentCliSession
from p2p.cli.target_node import NodeTarget
from p2p.exchange.audits.shard_acceptance import replay_window_start
from p2p.exchange.retention.net_eviction import unneeded_nets
from p2p.node.monitoring.notification_sender import ClusterNotificationSender
from p2p.transport.server.error_responses import RequestError
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.setting_scopes import validate_cluster_values
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import GAME, StateBuilder, add_net_command, digest
from tests.support.nodes.fake_facade import FakeFacade, build_server_parts, run_with_client

SETTINGS = validate_cluster_values({"games": (GAME,)})
VARIANTS = [{"training.learning_rate": "0.003"}]
TICK_S = 5


class Lab(StateBuilder):
    """A cluster with a champion, in which every trial takes `trial_s` and the variant wins 75% of its games."""

    def __init__(self, nodes=3, cores=1, rented=0):
        super().__init__()
        self.trial_s, self.withdrawn = 100, set()
        for number in range(nodes):
            self.join(f"n{number + 1}", cores=cores)
        for number in range(rented):
            self.join(f"guest.{number:08x}", cores=8, gpus=1, origin="rented")
        self.count_games(5000, 300_000)
        self.add_champion(digest(1))

    def plan(self, **fields):
        request = ExperimentRequest(**{"variants": () if "players" in fields else VARIANTS} | fields)
        return plan_experiment(request, self.state, SETTINGS)

    def start(self, **fields):
        self.do(commands.StartExperiment(plan=self.plan(**fields)))

    def tick(self, seconds=TICK_S):
        now = self.advance(seconds)
        for job in self.state.jobs.active_trials():
            if job.started_at and now - job.started_at >= self.trial_s:
                self.do(self.completion(job))
        for _ in range(2):
            self.apply_decision(decide_experiments(SETTINGS, self.state, now, withdrawn=self.withdrawn))
            unfit = dict.fromkeys(self.withdrawn, "withdrawn")
            self.apply_decision(Dispatcher(SETTINGS, SelfplayScheduler(SETTINGS)).decide(self.state, now, unfit))
        for job in self.state.jobs.active_trials():
            if job.status == "leased":
                self.do(commands.MarkJobStarted(job=job.id, fence=job.fence))
        return self.state.jobs.active_trials()

    def completion(self, job, extra=0):
        half = job.task.blocks // 2
        counts = [(extra, half, job.task.blocks - half)] * (len(job.task.players) - 1)
        return commands.Complete(job=job.id, fence=job.fence, outcome=TrialOutcome(counts=counts))

    def report(self, number=1):
        return build_report(self.state, self.state.experiments[number], resolve_settings(SETTINGS, self.state))

    def finish(self):
        for _ in range(3000):
            if not self.state.experiments[1].is_running:
                return self.report()
            self.tick()
        raise AssertionError(self.report().summary)


@pytest.mark.parametrize("share", [0.1, 0.25, 0.35, 0.5])
@pytest.mark.parametrize(("nodes", "cores"), [(1, 1), (3, 1), (1, 6)])
def test_an_experiment_keeps_its_share_and_leaves_the_learner_alone(nodes, cores, share):
    lab = Lab(nodes, cores)
    before = lab.learner()
    lab.start(share=share)
    report = lab.finish()
    measured = 8 * lab.trial_s / (nodes * cores * (report.ended_at - report.created_at))
    assert measured == pytest.approx(share, abs=0.1)
    assert report.used_share == pytest.approx(measured, abs=0.01)
    assert (report.winner, report.variants[0].games) == (1, 3200)
    assert lab.learner().core_seconds.keys() == {"experiments"}
    assert lab.learner().model_copy(update={"core_seconds": {}}) == before


def test_rented_gpus_run_the_trials_and_the_loop_gets_other_ones():
    lab = Lab(nodes=1, cores=2, rented=20)
    lab.join("guest.ffffffff", cores=8, gpus=8, origin="invited")
    lab.start()
    trials = lab.tick()
    nodes = {job.node for job in trials}
    assert len(trials) == len(nodes) == len({job.task.runs[0].seed for job in trials}) == 5
    assert all(len({run.seed for run in job.task.runs}) == 1 for job in trials)
    loop_jobs = [lab.add_candidate(digest(2)), lab.enqueue_training()]
    lab.tick()
    loop_nodes = {lab.job(job).node for job in loop_jobs}
    assert all(map(lab.state.is_rented, nodes | loop_nodes))
    assert lab.job(loop_jobs[1]).node not in nodes  # the gauntlet needs only a core
    assert lab.finish().unit == "GPU"


def test_trials_wait_at_no_cost_when_the_gpus_are_gone():
    lab = Lab(nodes=1, rented=1)
    lab.start()
    lab.do(commands.RemoveMember(node=lab.tick()[0].node))
    lab.tick(0)
    assert [job.node for job in lab.tick(9999)] == [None]
    assert "Waiting for a machine that offers a GPU" in lab.report().summary
    assert lab.report().used_s == 0


@pytest.mark.parametrize(("nodes", "cores"), [(3, 1), (1, 4)])
def test_a_large_share_leaves_a_core_for_training(nodes, cores):
    lab = Lab(nodes, cores)
    lab.start(share=0.95)
    for _ in range(15):
        lab.tick()
    run = lab.enqueue_training()
    assert len(lab.tick()) == nodes * cores - 1
    assert lab.job(run).node


def test_a_trial_counts_once_and_an_outage_costs_little():
    lab = Lab()
    lab.start()
    (first,) = lab.tick()
    lab.advance(86_400)
    lab.join(first.node, cores=1, session=2)
    (second,) = lab.tick()
    lab.expect_refusal(lab.completion(first))
    assert "other games" in lab.expect_refusal(lab.completion(second, extra=1))
    lab.do(lab.completion(second))
    lab.expect_refusal(lab.completion(second))
    lab.expect_refusal(commands.Enqueue(task=second.task, priority=1))
    assert (lab.report().variants[0].games, lab.report().used_s) == (400, 45)


@pytest.mark.parametrize(("trial_s", "trials"), [(1000, 3), (9999, 0)])
def test_the_budget_ends_an_experiment_that_is_slower_than_estimated(trial_s, trials):
    lab = Lab()
    lab.trial_s = trial_s
    lab.start(budget_s=3600)
    report = lab.finish()
    assert (len(report.trials), lab.state.jobs.active_trials()) == (trials, [])
    assert report.used_s <= 3600
    assert "budget" in report.summary


def test_a_failing_trial_tries_other_nodes_and_then_ends_the_experiment():
    lab, nodes = Lab(), set()
    lab.start()
    while trials := lab.tick():
        nodes.add(trials[0].node)
        lab.do(commands.Fail(job=trials[0].id, fence=trials[0].fence, reason="it broke", retry_after_s=0))
    assert (len(nodes), lab.report().status) == (3, "failed")
    assert "it broke" in lab.report().summary


def test_the_trials_of_a_withdrawn_guest_run_again():
    lab = Lab(nodes=1, rented=8)
    lab.start()
    job = lab.tick()[0]
    lab.do(lab.completion(job))
    lab.withdrawn.add(job.node)
    assert [trial.node != job.node for trial in lab.finish().trials] == [True] * 8


def test_later_experiments_wait_and_a_cancelled_one_has_no_verdict():
    lab = Lab(cores=4)
    for _ in range(3):
        lab.start()
    for _ in range(45):
        assert {job.task.experiment for job in lab.tick()} == {1, 2}
    assert "Waiting for earlier" in lab.report(3).summary
    lab.do(commands.EndExperiment(experiment=1, status="cancelled"))
    assert {job.task.experiment for job in lab.tick()} == {2, 3}
    assert lab.report().variants[0].low > 0
    assert lab.report().winner is None


def test_only_ended_experiments_are_forgotten():
    lab = Lab()
    start = commands.StartExperiment(plan=lab.plan())
    for number in range(1, EXPERIMENTS_MAX + 3):
        lab.do(start)
        if number >= RUNNING_MAX:
            lab.expect_refusal(start)
            lab.do(commands.EndExperiment(experiment=number, status="cancelled"))
    assert set(range(1, EXPERIMENTS_MAX + 3)) - lab.state.experiments.keys() == {RUNNING_MAX, RUNNING_MAX + 1}


def test_a_net_is_kept_until_its_experiment_ends():
    lab = Lab()
    for number in range(2, 30):
        lab.train_net(digest(number), gate=None)
    lab.start(parent=digest(2))
    assert digest(2) not in unneeded_nets(lab.state)
    lab.finish()
    assert digest(2) in unneeded_nets(lab.state)


def test_a_guest_keeps_the_window_of_its_trial_while_the_loop_moves_on():
    lab = Lab(nodes=1, rented=2)
    lab.start()
    (job,) = lab.tick()
    for number in range(2, 5):
        lab.advance(3600)
        lab.count_games(number * 50_000, number * 3_000_000)
        lab.train_net(digest(number), gate=None)
    assert replay_window_start(lab.state, GAME, job.node) < job.queued_at < replay_window_start(lab.state, GAME)


@pytest.mark.parametrize("fields", [{}, {"players": ["champion:64", "champion:16"]}])
def test_a_larger_budget_detects_smaller_differences(fields):
    lab = Lab()
    for hours in (1, 10, 100):
        lab.start(budget_s=3600 * hours, **fields)
    small, medium, large = reports = [lab.report(number) for number in (1, 2, 3)]
    assert small.detectable_elo > medium.detectable_elo > large.detectable_elo
    assert all(0.7 < report.estimated_s / report.budget_s <= 0.8 for report in reports)


def test_variants_train_as_the_loop_would_after_adopting_them():
    variants = [{"learning_rate": "3e-3"}, {"batch_size": 512}, {"size": "4x48", "steps": 7}]
    runs = Lab().plan(variants=variants, steps=100).design.runs
    assert [(run.learning_rate, run.steps, run.batch, run.size) for run in runs] == [
        (0.001, 100, 256, None), (0.003, 100, 256, None), (0.001, 50, 512, None), (0.001, 7, 256, "4x48"),
    ]  # fmt: skip
    assert {run.parent for run in runs} == {digest(1)}


@pytest.mark.parametrize(
    ("name", "base", "tested", "later"), [("learning_rate", 0.001, 0.004, 0.006), ("batch_size", 256, 512, 128)]
)
def test_a_verdict_does_not_outlive_its_base(name, base, tested, later):
    key = f"training.{name}"
    lab = Lab()
    lab.start(variants=[{key: tested}], share=1, seeds=3)
    report = lab.finish()
    assert f"The base has {key}={base}." in report.plan
    assert "now has" not in report.summary
    assert _choose_variant_to_adopt(report, AdoptRequest()).base_settings == {key: base}

    lab.configure({key: later})
    warning = f"The base had {key}={base}, but the cluster now has {key}={later}."
    assert warning in lab.report().summary
    assert lab.report().variants[0].base_warning == warning
    with pytest.raises(RequestError, match=f"{warning}.*--force"):
        _choose_variant_to_adopt(lab.report(), AdoptRequest())
    assert _choose_variant_to_adopt(lab.report(), AdoptRequest(force=True)).outdated

    for compared in (base, tested):
        lab.configure({key: compared, "training.weight_decay": 0.01})
        assert "now has training.weight_decay=0.01." in _choose_variant_to_adopt(lab.report(), AdoptRequest()).text


@pytest.mark.parametrize("name", ["lr:0.003", "Run 2: lr=3", "a:64", "facade", "candidate", "expert-v2"])
def test_every_stored_name_works_as_a_player_and_as_a_parent(name):
    lab = Lab()
    lab.do(add_net_command(digest(2), version=7))
    lab.do(commands.LabelNet(game=GAME, sha256=digest(2), name=name, note=None))
    players = lab.plan(players=[name, f"{name}:8:search=1"]).design.players
    assert [(player.net, player.search) for player in players] == [(digest(2), ":8:search=1"), (digest(2), ":64")]
    assert lab.plan(parent=name).design.runs[0].parent == digest(2)


def test_players_are_fixed_at_the_start():
    lab = Lab()
    lab.do(add_net_command(digest(2), version=7))
    plan = lab.plan(players=[" V7 : 0.5S", "heuristic", "expert", "Expert-V1", "level:novice", "Champion"], sims=8)
    assert [arm.label for arm in plan.arms] == [
        "v1:8",
        "v7:0.5s",
        "heuristic",
        "expert:8",
        "expert-v1:8",
        "level:novice",
    ]
    assert plan.design.required_net_digests == (digest(1), digest(2))


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"variants": ()}, "either"),
        ({"variants": [{"learning_rate": 0.001}]}, "exactly like the base"),
        ({"variants": [{"learning_rate": -1}]}, "training.learning_rate is -1"),
        ({"variants": [{"learning_rte": 1}]}, "learning_rate"),
        ({"variants": [{"selfplay.sims": 8}]}, "cannot be tested"),
        ({"variants": [{"size": "auto"}]}, "fixed value"),
        ({"variants": [{"size": "2x16"}]}, "cannot shrink"),
        ({"game": "square19_4p"}, "no square19_4p games"),
        ({"steps": 9_000_000}, "too few"),
        ({"budget_s": 5}, "raise the budget"),
        ({"sims": 1, "seconds": 1}, "not both"),
        ({"players": ["champion"]}, "two players"),
        ({"players": ["../x.pth", "champion"]}, "unknown"),
        ({"players": ["champion:6x", "champion"]}, "invalid search"),
        ({"players": ["greedy:4", "champion"]}, "fixed strength"),
    ],
)
def test_a_bad_request_names_its_cause(fields, message):
    with pytest.raises((RulesError, ConfigError), match=message):
        Lab().plan(**fields)


@pytest.mark.parametrize(
    ("status", "weight", "expected"),
    [
        ("finished", "outcome", "training.learning_rate=0.003 is better than the base (0.001): +191 Elo"),
        ("failed", "trouble", "training.learning_rate=0.003 is better than the base (0.001): +191 Elo"),
        ("cancelled", "outcome", "Cancelled after 3 of 3 seeds"),
    ],
)
def test_the_end_is_one_event_and_a_verdict_is_also_a_notification(status, weight, expected):
    lab = Lab()
    lab.start(share=1, seeds=3)
    for job in lab.tick():
        lab.do(lab.completion(job))
    running = lab.state
    result = lab.do(commands.EndExperiment(experiment=1, status=status))
    ended = lab.state
    (event,) = derive_events(running, ended, result)
    assert describe_event(event).startswith(f"{GAME}, experiment 1: {expected}")
    assert event_importance(event) == weight

    result = lab.do(commands.StartExperiment(plan=lab.plan()))
    assert derive_events(ended, lab.state, result) == ()

    node = SimpleNamespace(name="n1", clock=lambda: 0.0, state=lab.state)
    sender = ClusterNotificationSender(node, None, None, None, str)
    texts = [notification.text for notification in sender._announce_verdicts()]
    assert texts == ([] if status == "cancelled" else [describe_event(event)])


def test_the_loss_curves_of_the_first_trials_outlive_their_files(tmp_path):
    lab = Lab(nodes=1, cores=5)
    lab.start(share=1, seeds=5)
    folders = [tmp_path / "base", tmp_path / "variant"]
    for arm, folder in enumerate(folders):
        losses = {"total": 3, "policy": 2 + arm, "value": 1, "learning_rate": 0.1}
        folder.mkdir()
        (folder / "train.jsonl").write_text("\n".join(json.dumps({"step": step, **losses}) for step in range(40)))
    for job in lab.tick():
        done = lab.completion(job).outcome.model_dump() | {"runs": folders}
        lab.do(asyncio.run(build_complete_command(job, done)))
    first_trial, *_, last_trial = lab.report().trials
    assert last_trial.number == 5

    async def use(client):
        curves = build_curves(lab.state.experiments[1]).model_dump()["curves"]
        assert [curve["trial"] for curve in curves] == [1, 1, 2, 2, 3, 3, 4, 4]
        assert curves[1]["points"][-1] == {"step": 39, "total": 3, "policy": 3, "value": 1}
        curve = await (await client.get(f"/jobs/{first_trial.job}/curve?arm=1")).json()
        assert curve["points"][-1]["loss"]["policy"] == 3
        assert (await client.get(f"/jobs/{first_trial.job}/curve?arm=2")).status == 400

    run_with_client(build_server_parts(FakeFacade(lab, folder=tmp_path)), use)


@pytest.mark.parametrize("has_changed", [False, True])
def test_the_adopt_command_warns_if_the_base_has_changed(has_changed, capsys):
    lab = Lab()
    lab.start(share=1, seeds=3)
    lab.finish()
    if has_changed:
        lab.configure({"training.weight_decay": 0.01})
    session = ExperimentCliSession(NodeTarget(), as_json=True, is_temporary=False)
    change = SimpleNamespace(model_dump_json=lambda: "{}")
    session.client = SimpleNamespace(get=lab.report, adopt=lambda *_, **__: change)
    session.adopt_variant(1, None, force=False)
    output = capsys.readouterr()
    assert output.out == "{}\n"
    assert ("the cluster now has training.weight_decay=0.01" in output.err) is has_changed
