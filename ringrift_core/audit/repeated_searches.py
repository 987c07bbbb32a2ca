"""Searches the last positions of games again, to find out whether they were played as their shard says.

A search has noise, so two honest searches of a position differ, too. Each position is therefore searched twice: a
reference, and a control whose evaluations are perturbed by more than rounding changes them. An honest record is farther
from the reference than the control in at most half of the positions where they differ. Over many positions these counts
distinguish honest players from one that plays or reports something else (docs/design/audits.md).

A game is recorded under the net that finished it, so only positions after that net took over are compared.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts, NearerFarther
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.batch import Uint16Array
from ringrift_core.game.board import Board
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.search.evaluator import Evaluator, Float32Array, NoisyEvaluator
from ringrift_core.search.factory import create_search
from ringrift_core.search.settings import AnySettings, GumbelSettings, default_settings
from ringrift_core.selfplay.played_game import FULL, OPENING
from ringrift_core.selfplay.samples import Samples
from ringrift_core.selfplay.shard_arrays import IntArray, counts_to_offsets, dequantize_policy, quantize_policy
from ringrift_core.selfplay.shard_io import Shard

SIMS_MAX = 4096  # longer searches are not repeated
ROUNDING = 0.1  # differences of up to this L1 distance between policies or values count as ties
# Standard deviation of the noise on the control's policy and value logits. A margin cannot replace it: the search
# multiplies values by 200 or more, so rounding often moves a whole target to another decision.
CONTROL_NOISE = 0.07
UNLIKELY = 0.5  # a move is unlikely below this share of its probability under a uniform policy


def count_auditable_samples(shard: Shard) -> IntArray:
    """Count how many of the last samples of each game can be searched again, [games].

    Raises StorageError if the shard's search settings are invalid.
    """
    manifest = shard.manifest
    columns = shard.columns
    takeovers = manifest.takeovers if manifest.searched_by_net else None  # only nets take over games
    sims, _, _ = _parse_search_settings(manifest.header.search)
    if sims > SIMS_MAX:
        return np.zeros(len(shard), np.int64)

    offsets = counts_to_offsets(columns.counts)
    samples_before = counts_to_offsets(columns.flags & np.uint8(FULL))
    takeover_choices = offsets[:-1] + np.minimum(takeovers or 0, columns.counts)
    counts: IntArray = np.minimum(LAST_SAMPLES, samples_before[offsets[1:]] - samples_before[takeover_choices])
    return counts


def audit_by_repeat_search(
    shard: Shard, first: int, last: int, net: Evaluator, rng: np.random.Generator
) -> AuditCounts:
    """Search the last positions of the games first .. last - 1 again with `net`, which the shard names as player.

    Raises StorageError if a game does not replay or the shard's search settings are invalid.
    """
    samples = _AuditSamples.from_samples(shard.samples(first, last), count_auditable_samples(shard))
    if not len(samples.states):
        return AuditCounts()

    control_net = NoisyEvaluator(net, CONTROL_NOISE, rng) if shard.manifest.searched_by_net else net
    reference = _RepeatSearchResults.run(shard, samples, net, rng)
    control = _RepeatSearchResults.run(shard, samples, control_net, rng)

    # The control chooses its move as selfplay does: sampled early in a game, and the best one later.
    starts = counts_to_offsets(shard.columns.counts)
    opening_lengths = np.add.reduceat((shard.columns.flags & OPENING) != 0, starts[:-1])
    game, choice = samples.row_of.T
    shard_moves = shard.columns.choices[starts[game] + choice].astype(np.int64)
    is_sampled = choice - opening_lengths[game] < reference.drawn_decisions
    control_moves = np.where(is_sampled, control.drawn, control.best)
    if shard.manifest.may_have_older_net_samples:
        choices = _count_unexplained_moves(reference, shard_moves, control_moves)
        return AuditCounts(choices=choices, rows=len(samples.states))

    return AuditCounts(
        targets=_count_nearer_farther(
            reference.policy_distance(samples.policy), reference.policy_distance(control.policy), ROUNDING
        ),
        values=_count_nearer_farther(
            _l1_distance(samples.values, reference.values), _l1_distance(control.values, reference.values), ROUNDING
        ),
        # Use negated probabilities as distances: a move is nearer if the reference gives it a higher probability.
        choices=_count_nearer_farther(
            -reference.move_probability(shard_moves), -reference.move_probability(control_moves)
        ),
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
        samples_to_end = np.searchsorted(game, game, "right") - np.arange(len(game))  # 1 for a game's last sample
        indices = np.flatnonzero(samples_to_end <= counts[game])
        sizes = np.diff(samples.legal.offsets)[indices]
        offsets = np.concatenate([[0], np.cumsum(sizes)])
        entries = np.repeat(samples.legal.offsets[indices] - offsets[:-1], sizes) + np.arange(offsets[-1])
        return _AuditSamples(
            states=samples.states[indices],
            ids=samples.legal.ids[entries],
            offsets=offsets,
            policy=samples.policy[entries],
            values=samples.root_value[indices],
            agents=samples.agents[indices],
            row_of=samples.row_of[indices],
        )


@dataclass(frozen=True, slots=True)
class _RepeatSearchResults:
    """What new searches of some samples have found."""

    samples: _AuditSamples
    policy: Float32Array  # rounded as in a shard
    values: Float32Array
    best: IntArray
    drawn: IntArray
    drawn_decisions: int  # this many decisions after the opening are sampled; later ones are the best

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

        # Round the policy targets as a shard does, so that they are comparable with the stored ones.
        packed = quantize_policy(roots.target, samples.offsets)
        values = np.take_along_axis(roots.values, samples.agents, 1)
        policy = dequantize_policy(packed, samples.offsets)
        return _RepeatSearchResults(samples, policy, values, roots.best, roots.drawn, drawn_decisions)

    def policy_distance(self, policy: Float32Array) -> npt.NDArray[np.float64]:
        """Return the L1 distance between another policy and this one, for each sample."""
        errors = np.abs(policy.astype(np.float64) - self.policy)
        distance: npt.NDArray[np.float64] = np.add.reduceat(errors, self.samples.offsets[:-1])
        return distance

    def move_probability(self, moves: IntArray) -> Float32Array:
        """Return the probability that this policy gives to one move of each sample."""
        row_of = np.repeat(np.arange(len(moves)), np.diff(self.samples.offsets))
        probabilities: Float32Array = self.policy[self.samples.ids == moves[row_of]]
        return probabilities


def _count_unexplained_moves(reference: _RepeatSearchResults, played: IntArray, control: IntArray) -> NearerFarther:
    """Compare moves that an earlier net may have chosen with the control's.

    A move counts against the shard only if the shard's own policy target makes it unlikely, too.
    """
    samples = reference.samples
    sizes = np.diff(reference.samples.offsets)
    is_unlikely = samples.policy[samples.ids == np.repeat(played, sizes)] < UNLIKELY / sizes
    gain = reference.move_probability(played) - reference.move_probability(control)
    return int((gain > 0).sum()), int(((gain < 0) & is_unlikely).sum())


def _parse_search_settings(search: Mapping[str, Any]) -> tuple[int, int, AnySettings]:
    """The simulations, the number of drawn decisions and the other settings that a shard names."""
    try:
        sims = int(search["sims"])
        drawn = int(search["drawn_decisions"])
        settings = replace(default_settings(search.get("search_version", 1)), **search["search"])
    except (KeyError, TypeError, ValueError, OverflowError, RulesError) as error:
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
    """Count the samples at which the shard's distance is below the search's, and above it, by over `margin`."""
    return int((shard + margin < search).sum()), int((shard > search + margin).sum())
