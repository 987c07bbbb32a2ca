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
    backlog: int = 0  # piled up for one run: for the latest or for the next, whichever is more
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
    """Count the samples that one run has to read. The latest run counts too, or this would fall to 0 with each run."""
    waiting = learner.untrained_data.rows
    for job in state.jobs.active_for_game(learner.game, "training"):
        if job.task.kind == "training":
            since_queued = min(waiting, learner.total_data.rows - job.task.rows_made)
            return max(since_queued, waiting - since_queued)

    if len(learner.history) < 2:
        return waiting
    latest_games = learner.history[-1].games - learner.history[-2].games
    total = learner.total_data
    return max(waiting, latest_games * total.rows // max(1, total.games))
