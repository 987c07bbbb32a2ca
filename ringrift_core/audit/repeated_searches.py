"""Searches the last positions of games again, to find out whether they were played as their shard says.

A search has noise, so two honest searches of a position differ, too. Each position is therefore searched twice: a
reference, and a control whose evaluations are perturbed by more than rounding changes them. An honest record is farther
from the reference than the control in at most half of the positions where they differ. Over many positions these counts
distinguish honest players from one that plays or reports something else (docs/design/verification.md).

A game is recorded under the net that finished it, so only positions after that net took over are compared.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts, NearerFarther
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.batch import GameBatch, Uint16Array
from ringrift_core.game.board import Board
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.search.evaluator import Evaluator, Float32Array, NoisyEvaluator
from ringrift_core.search.factory import create_search
from ringrift_core.search.settings import AnySettings, GumbelSettings, default_settings
from ringrift_core.search.win_finder import is_small_enough_to_solve, override_with_wins
from ringrift_core.selfplay.played_game import FULL, OPENING
from ringrift_core.selfplay.samples import Samples
from ringrift_core.selfplay.shard_arrays import IntArray, counts_to_offsets, dequantize_policy, quantize_policy
from ringrift_core.selfplay.shard_io import Shard

SIMS_MAX = 4096  # longer searches are not repeated
ROUNDING = 0.1  # summed over a policy or the win probabilities; smaller differences do not count
# Standard deviation of the noise on the control's policy and value logits. A margin cannot replace it: the search
# multiplies values by 200 or more, so rounding often moves a whole target to another decision.
CONTROL_NOISE = 0.07
UNLIKELY = 0.5  # of the probability in a uniform policy


def count_auditable_samples(shard: Shard) -> IntArray:
    """How many of the last samples of each game can be searched again, [games].

    StorageError when the shard names settings that no search has.
    """
    manifest = shard.manifest
    columns = shard.columns
    takeovers = manifest.takeovers if manifest.searched_by_net else None  # only nets take over games
    sims, _, _ = _parse_search_settings(manifest.header.search)
    if sims > SIMS_MAX:
        return np.zeros(len(shard), np.int64)
    offsets = counts_to_offsets(columns.counts)
    samples_before = counts_to_offsets(columns.flags & np.uint8(FULL))
    firsts = offsets[:-1] + np.minimum(takeovers or 0, columns.counts)
    counts: IntArray = np.minimum(LAST_SAMPLES, samples_before[offsets[1:]] - samples_before[firsts])
    return counts


def audit_by_repeat_search(
    shard: Shard, first: int, last: int, net: Evaluator, rng: np.random.Generator
) -> AuditCounts:
    """Search the last positions of the games first .. last - 1 again with `net`, which the shard names as player.

    StorageError when a game does not replay, or the shard names settings that no search has.
    """
    samples = _AuditSamples.from_samples(shard.samples(first, last), count_auditable_samples(shard))
    if not len(samples.states):
        return AuditCounts()
    control = NoisyEvaluator(net, CONTROL_NOISE, rng) if shard.manifest.searched_by_net else net
    one, other = (_RepeatSearchResults.run(shard, samples, evaluator, rng) for evaluator in (net, control))
    starts = counts_to_offsets(shard.columns.counts)
    openings = np.add.reduceat((shard.columns.flags & OPENING) != 0, starts[:-1])
    game, number = samples.row_of.T
    played = shard.columns.choices[starts[game] + number].astype(np.int64)
    again = np.where(number - openings[game] < one.drawn_decisions, other.drawn, other.best)
    if shard.manifest.may_have_older_net_samples:
        return AuditCounts(choices=_count_unexplained_moves(one, played, again), rows=len(samples.states))
    shard_error = _l1_distance(samples.values, one.values)
    control_error = _l1_distance(other.values, one.values)
    return AuditCounts(
        targets=_count_nearer_farther(one.policy_distance(samples.policy), one.policy_distance(other.policy), ROUNDING),
        values=_count_nearer_farther(shard_error, control_error, ROUNDING),
        choices=_count_nearer_farther(-one.move_probability(played), -one.move_probability(again)),
        rows=len(samples.states),
    )


@dataclass(frozen=True, slots=True)
class _AuditSamples:
    """The last samples of some games, as their shard has them; seats are relative to the mover."""

    states: npt.NDArray[np.int16]
    ids: Uint16Array  # legal ids, sample by sample
    offsets: IntArray
    policy: Float32Array
    values: Float32Array
    agents: IntArray
    row_of: IntArray

    @staticmethod
    def from_samples(samples: Samples, counts: IntArray) -> "_AuditSamples":
        """The last `counts[game]` samples of each game."""
        game = samples.row_of[:, 0]
        which = np.flatnonzero(np.searchsorted(game, game, "right") - np.arange(len(game)) <= counts[game])
        sizes = np.diff(samples.legal.offsets)[which]
        offsets = np.concatenate([[0], np.cumsum(sizes)])
        entries = np.repeat(samples.legal.offsets[which] - offsets[:-1], sizes) + np.arange(offsets[-1])
        return _AuditSamples(
            states=samples.states[which],
            ids=samples.legal.ids[entries],
            offsets=offsets,
            policy=samples.policy[entries],
            values=samples.root_value[which],
            agents=samples.agents[which],
            row_of=samples.row_of[which],
        )


@dataclass(frozen=True, slots=True)
class _RepeatSearchResults:
    """What new searches of some samples have found."""

    samples: _AuditSamples
    policy: Float32Array  # as a shard would have it
    values: Float32Array
    best: IntArray
    drawn: IntArray
    drawn_decisions: int  # of a game are drawn, later ones are the best

    @staticmethod
    def run(
        shard: Shard, samples: _AuditSamples, evaluator: Evaluator, rng: np.random.Generator
    ) -> "_RepeatSearchResults":
        key = shard.manifest.header.config_key
        count = len(samples.states)
        sims, drawn_decisions, settings = _parse_search_settings(shard.manifest.header.search)
        search = create_search(Board.of(key.board_type), key.players, count, settings)
        slots = np.arange(count)
        search.begin(slots, samples.states, np.full(count, sims), rng.integers(1, LEHMER_MODULUS, count))
        roots = search.run(evaluator, slots)
        if shard.manifest.header.search.get("find_wins") and is_small_enough_to_solve(key):
            batch = GameBatch(search.board, GameBatch.start(key, 1).variant, samples.states)
            roots = override_with_wins(roots, batch, slots)
        packed = np.concatenate([quantize_policy(roots.target[a:b]) for a, b in pairwise(samples.offsets)])
        values = np.take_along_axis(roots.values, samples.agents, 1)
        policy = dequantize_policy(packed, samples.offsets)
        return _RepeatSearchResults(samples, policy, values, roots.best, roots.drawn, drawn_decisions)

    def policy_distance(self, policy: Float32Array) -> npt.NDArray[np.float64]:
        """How far another policy is from this one, by sample."""
        errors = np.abs(policy.astype(np.float64) - self.policy)
        distance: npt.NDArray[np.float64] = np.add.reduceat(errors, self.samples.offsets[:-1])
        return distance

    def move_probability(self, chosen: IntArray) -> Float32Array:
        """The probability of a decision of each sample in this policy."""
        row_of = np.repeat(np.arange(len(chosen)), np.diff(self.samples.offsets))
        found: Float32Array = self.policy[self.samples.ids == chosen[row_of]]
        return found


def _count_unexplained_moves(reference: _RepeatSearchResults, played: IntArray, control: IntArray) -> NearerFarther:
    """Count moves that any net may have chosen: against the shard only if its own target makes them unlikely, too."""
    samples = reference.samples
    sizes = np.diff(reference.samples.offsets)
    is_unlikely = samples.policy[samples.ids == np.repeat(played, sizes)] < UNLIKELY / sizes
    gain = reference.move_probability(played) - reference.move_probability(control)
    return int((gain > 0).sum()), int(((gain < 0) & is_unlikely).sum())


def _parse_search_settings(search: Mapping[str, Any]) -> tuple[int, int, AnySettings]:
    """The simulations, the number of drawn decisions and the other settings that a shard names."""
    try:
        sims, drawn = int(search["sims"]), int(search["drawn_decisions"])
        settings = replace(default_settings(search.get("search_version", 1)), **search["search"])
    except (KeyError, TypeError, ValueError, RulesError) as error:
        raise StorageError(
            f"the search of this shard cannot be repeated, because its recorded settings are invalid: {error!r}"
        ) from None
    if sims < 0 or (isinstance(settings, GumbelSettings) and settings.cache_entries > GumbelSettings().cache_entries):
        raise StorageError(
            f"the search of this shard cannot be repeated, because its recorded settings are out of range: {sims} "
            f"simulations, {settings}"
        )
    return sims, drawn, settings


def _l1_distance(one: Float32Array, other: Float32Array) -> npt.NDArray[np.float64]:
    distance: npt.NDArray[np.float64] = np.abs(one.astype(np.float64) - other).sum(1)
    return distance


def _count_nearer_farther(shard: npt.NDArray[Any], search: npt.NDArray[Any], margin: float = 0.0) -> NearerFarther:
    """In how many samples the shard is the nearer and the farther one, by more than `margin`."""
    return int((shard + margin < search).sum()), int((shard > search + margin).sum())
