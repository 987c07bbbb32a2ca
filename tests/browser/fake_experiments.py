"""Experiments in every state, as prepared responses of the dashboard."""

import time
from math import exp, sin

from managers.experiments.report_builder import build_curves
from managers.experiments.schemas import ExperimentList
from managers.state import commands
from managers.state.records.tasks import TrialOutcome
from tests.browser.fake_cluster import FakeCluster
from tests.unit.managers.experiments.test_experiments import Lab

# Each has its request, the win rate of each variant, and its status.
EXPERIMENTS = (
    ({"variants": [{"batch_size": 1024}]}, [0.51], "cancelled"),
    ({"variants": [{"weight_decay": 0.01}]}, [0.505], "finished"),
    ({"players": ["champion:256", "champion:64"], "name": "Deeper search"}, [0.67], "finished"),
    ({"variants": [{"learning_rate": 0.004}, {"learning_rate": 0.03}]}, [0.58, 0.38], "finished"),
    ({"variants": [{"size": "micro"}], "name": "A larger net"}, [0.54], "running"),
)


def add_experiments(cluster: FakeCluster) -> None:
    """Run the experiments on a replicated state, and let the cluster respond with their reports."""
    lab = Lab(nodes=1, cores=8)
    lab.advance(time.time() - lab.state.now - 3600 * len(EXPERIMENTS))
    for number, (request, win_rates, status) in enumerate(EXPERIMENTS, 1):
        lab.start(share=1, **request)
        jobs = lab.tick()
        for job in jobs if status == "finished" else jobs[:4]:
            lab.do(commands.Complete(job=job.id, fence=job.fence, outcome=_build_outcome(job.task, win_rates)))
        if status != "running":
            lab.do(commands.EndExperiment(experiment=number, status=status))
        lab.advance(3600)
    listing = ExperimentList(experiments=tuple(map(lab.report, reversed(lab.state.experiments))), testable=())
    cluster.on_experiments = lambda _name, _query: listing
    cluster.on_experiments_curves = lambda name, _query: build_curves(lab.state.experiments[int(name)])


def _build_outcome(task, win_rates) -> TrialOutcome:
    blocks_won = [round(task.blocks * win_rate) for win_rate in win_rates]
    counts = [(task.blocks - won, 0, won) for won in blocks_won]
    curves = [_build_curve(task.number, win_rate) for win_rate in (0.5, *win_rates)]
    return TrialOutcome(counts=counts, curves=curves if task.runs and task.number < 3 else ())


def _build_curve(seed, win_rate):
    points = []
    for step in range(50, 850, 50):
        loss = 2 - win_rate * (1 - exp(-step / 250)) + 0.006 * sin(step * (seed + 2))
        points.append({"step": step, "total": 1.3 * loss, "policy": loss, "value": 0.3 * loss})
    return points
