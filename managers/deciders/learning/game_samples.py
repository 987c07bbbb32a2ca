"""Counts what a game has played and trained so far, which is all that its plan depends on (recipe.py); pure.

Selfplay *plays* samples. Training *draws* them, several times each; a net's `samples_total` counts its draws.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import takewhile
from typing import NamedTuple

from managers.state.cluster_state import ClusterState
from managers.state.net_history_cache import cache_until_nets_change
from managers.state.records.adopted_nets import is_bundled_net
from managers.state.records.learners import Learner, NetRecord, NetStatus
from ringrift_core.training.stages import BUNDLED_DRAWS

SAMPLES_PER_GAME = 60  # assumed until a game has been played
BUNDLED_SIZE = "nano"
BACK_TO_BACK_S = 15.0  # a run that is queued this soon after the last one ended had its samples waiting by then


@dataclass(frozen=True, slots=True)
class GameSamples:
    """The samples of one game."""

    game: str
    size: str | None = None  # of the current net; None: there is none yet
    has_champion: bool = False
    draws: int = 0  # behind the current net, including those behind its starting net
    inherited_draws: int = 0  # behind the starting net
    untested_draws: int = 0  # since the latest of the net's ancestors that has had a gauntlet or been champion
    played: int = 0
    outdated: int = 0  # played by the weaker nets that the bundled net has replaced
    new: int = 0  # played since the latest finished run was queued
    backlog: int = 0  # piled up because training was busy
    samples_per_game: float = SAMPLES_PER_GAME


class Lineage(NamedTuple):
    """A game's current net and its ancestors."""

    start: NetRecord | None = None  # the ancestor that was trained elsewhere; None: it began with random weights
    own_draws: int = 0  # in this cluster
    untested_draws: int = 0
    untested_since: float | None = None  # when the first untested net was made


def count_samples(state: ClusterState, game: str) -> GameSamples:
    """Count the samples of a game."""
    learner = state.learner(game)
    net = learner.nets.get(learner.player or "")
    lineage = trace_lineage(learner)
    inherited_draws = 0 if lineage.start is None else _count_inherited_draws(state, learner, lineage.start)
    total = learner.total_data
    new = learner.untrained_data
    counts = next((counts for counts in (new, total) if counts.games and counts.rows), None)
    return GameSamples(
        game=game,
        size=None if net is None else net.arch,
        has_champion=learner.champion is not None,
        draws=inherited_draws + lineage.own_draws,
        inherited_draws=inherited_draws,
        untested_draws=lineage.untested_draws,
        played=total.rows,
        outdated=learner.outdated_rows,
        new=new.rows,
        backlog=_count_backlog(state, learner),
        samples_per_game=SAMPLES_PER_GAME if counts is None else counts.rows / counts.games,
    )


def count_bundled_samples(game: str) -> GameSamples:
    """Return the samples of a game that has just started from its bundled net."""
    return GameSamples(game, BUNDLED_SIZE, has_champion=True, draws=BUNDLED_DRAWS, inherited_draws=BUNDLED_DRAWS)


@cache_until_nets_change
def trace_lineage(learner: Learner) -> Lineage:
    """Follow the parents of the current net back to the net that the game began with."""
    nets = list(_list_ancestry(learner))
    if not nets:
        return Lineage()
    untested_nets = list(takewhile(_is_untested, nets))
    return Lineage(
        start=nets[-1] if nets[-1].job is None else None,
        own_draws=sum(count_run_draws(learner, net) for net in nets),
        untested_draws=sum(count_run_draws(learner, net) for net in untested_nets),
        untested_since=untested_nets[-1].at if untested_nets else None,
    )


def count_run_draws(learner: Learner, net: NetRecord) -> int:
    """Count the draws that the cluster has added to a net since its parent, or all of them if that is unknown."""
    if net.job is None:
        return 0
    parent = learner.nets.get(net.parent or "")
    # A run leaves its parent's draws out of the total if they exceed its limit (sample_reuse.py).
    if parent is None or parent.samples_total > net.samples_total:
        return net.samples_total
    return net.samples_total - parent.samples_total


def _count_inherited_draws(state: ClusterState, learner: Learner, start: NetRecord) -> int:
    """Count the draws behind a starting net. One that was adapted has those of the other game's net."""
    if is_bundled_net(learner, start.sha256):
        return max(BUNDLED_DRAWS, start.samples_total)
    for source in state.learners.values():
        if source.game != learner.game and start.parent in source.nets:
            began_bundled = any(is_bundled_net(source, reign.sha256) for reign in source.reigns)
            return max(BUNDLED_DRAWS if began_bundled else 0, source.nets[start.parent].samples_total)
    return start.samples_total


def _list_ancestry(learner: Learner) -> Iterator[NetRecord]:
    """Yield the current net and its ancestors, up to the first one that the cluster has not trained."""
    net = learner.nets.get(learner.player or "")
    for _ in learner.nets:  # bounded, because nothing rules out a cycle of parents
        if net is None:
            return
        yield net
        net = None if net.job is None else learner.nets.get(net.parent or "")


def _is_untested(net: NetRecord) -> bool:
    return net.job is not None and net.status is NetStatus.UNJUDGED


def _count_backlog(state: ClusterState, learner: Learner) -> int:
    """Count the samples that piled up while a run was being trained.

    A backlog begins when more samples arrive during a run than it reads, and lasts while runs follow back to back.
    Samples that find the trainer idle are not a backlog, however many arrive at once.
    """
    waiting = learner.untrained_data.rows
    history = learner.history
    for job in state.jobs.active_for_game(learner.game, "training"):
        if job.task.kind == "training":
            since_queued = min(waiting, learner.total_data.rows - job.task.rows_made)
            being_read = waiting - since_queued
            if history and job.queued_at - history[-1].ended_at < BACK_TO_BACK_S:
                return max(since_queued, being_read)
            return since_queued if since_queued > being_read else 0

    if not history or state.now - history[-1].ended_at >= BACK_TO_BACK_S:
        return 0
    total = learner.total_data
    latest_games = history[-1].games - (history[-2].games if len(history) > 1 else 0)
    was_read = latest_games * total.rows // max(1, total.games)
    if len(history) > 1 and history[-1].started_at - history[-2].ended_at < BACK_TO_BACK_S:
        return max(waiting, was_read)
    return waiting if waiting > was_read else 0
