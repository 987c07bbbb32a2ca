"""Training runs with made-up losses and ratings, applied to a real state."""

from functools import cache

from managers.rental.spending_history import SpendingHistory
from managers.report.learning.training_curves import build_learning_curves
from managers.state.commands import Complete
from managers.state.records.run_history import LossSample
from managers.state.records.tasks import AgentRating, GauntletOptions
from tests.support.builders.cluster_state import (
    GAME,
    StateBuilder,
    digest,
    gauntlet_outcome,
    training,
    training_outcome,
)

STEPS, BATCH, RUN_S = 1600, 256, 600


def compute_losses(progress):
    policy, value = round(1 + 2 / (1 + progress), 6), round(0.4 + 0.3 / (1 + progress), 6)
    return {"total": round(policy + value, 6), "policy": policy, "value": value}


def train_with_curve(cluster, number, *, is_rated=False, learning_rate=0.002, steps=STEPS):
    """`steps` is what the trainer claims."""
    task = training(gate=GauntletOptions() if is_rated else None)
    job = cluster.enqueue(task.model_copy(update={"steps": STEPS, "batch": BATCH, "learning_rate": learning_rate}))
    curve = [
        LossSample(
            step=steps * part // 32,
            learning_rate=learning_rate * (36 - part) / 35,
            **compute_losses(number - 1 + part / 32),
        )
        for part in range(1, 33)
    ]
    changes = {"steps": steps, "losses": compute_losses(number * 0.8)}
    outcome = training_outcome(digest(number), number).model_copy(update=changes)
    cluster.do(Complete(job=job, fence=cluster.start_job(job), outcome=outcome, curve=curve), after_s=RUN_S)
    if is_rated:
        rating = AgentRating(sha256=digest(number), sims=64, elo=2200 - 4000 / (number + 3), margin=40)
        cluster.complete(cluster.gauntlet().id, gauntlet_outcome("failed", ratings=(rating,)))


@cache
def build_example_curves(runs):
    """Every second net is rated, and each run costs two dollars."""
    cluster = StateBuilder()
    spending = SpendingHistory().record("a", 0, cluster.now)
    for number in range(1, runs + 1):
        train_with_curve(cluster, number, is_rated=number % 2 == 0, learning_rate=0.002 if number == 1 else 0.001)
    return build_learning_curves(cluster.state, GAME, spending.record("a", 2 * runs, cluster.now))
