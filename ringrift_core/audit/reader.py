"""`python -m ringrift_core.audit.reader` reads shards for a node, which loads no numerical code.

Each input line is a `ShardCheckRequest`, each output line its `ShardCheckResponse`. It exits when its input closes.
"""

import os
import secrets
import sys
from functools import lru_cache
from time import monotonic

import numba
import numpy as np

from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts, CheatingTest
from ringrift_core.audit.reader_messages import ShardCheckRequest, ShardCheckResponse
from ringrift_core.audit.repeated_searches import audit_by_repeat_search, count_auditable_samples
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.kernel_cache import KernelSet, ensure_compiled
from ringrift_core.players.factory import NamedEvaluator, load_evaluator
from ringrift_core.selfplay.shard_arrays import IntArray
from ringrift_core.selfplay.shard_check import check_shard
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.selfplay.shard_merge import find_contained_shards
from ringrift_core.storage import is_read_error

NICE = 10  # the same priority as jobs; a late check only delays the counting of a shard
BATCH_GAMES_MAX = 256  # the samples of at most this many games are in memory at once
EVALUATIONS_MAX = 10_000  # cap on the evaluations claimed per decision, above what any search takes


def handle_request(request: ShardCheckRequest) -> ShardCheckResponse:
    """Run the requested checks: replay the shard, audit it, and look for the games of other shards in it."""
    response = ShardCheckResponse()
    if request.replay:
        verdict = check_shard(request.shard)
        if verdict.is_unreadable:
            return ShardCheckResponse(problem=verdict.reason, is_unreadable=True)
        if verdict.fault is not None or verdict.manifest is None:
            return ShardCheckResponse(problem=verdict.problem, is_false=True)

        counts = verdict.manifest.counts
        header = verdict.manifest.header
        claimed_evaluations = header.evaluations if verdict.manifest.searched_by_net else 0
        evaluations = min(claimed_evaluations, EVALUATIONS_MAX * counts.decisions)
        response = ShardCheckResponse(games=counts.games, rows=counts.samples, evaluations=evaluations)

        started_at = monotonic()
        try:
            audit_counts = audit_shard(request) if request.player else AuditCounts()
            is_auditable = request.player and not verdict.manifest.may_have_older_net_samples
            auditable = int(count_auditable_samples(read_shard(request.shard)).sum()) if is_auditable else 0
        except StorageError as error:
            is_unreadable = is_read_error(error)
            return ShardCheckResponse(problem=str(error), is_false=not is_unreadable, is_unreadable=is_unreadable)
        audit = {"compared": audit_counts, "auditable": auditable, "searched_s": monotonic() - started_at}
        response = response.model_copy(update=audit)

    try:
        contained_names = find_contained_shards(request.shard, request.parts) if request.parts else []
    except StorageError as error:
        return ShardCheckResponse(problem=str(error), is_unreadable=is_read_error(error))
    return response.model_copy(update={"found": tuple(contained_names)})


def audit_shard(request: ShardCheckRequest) -> AuditCounts:
    """Repeat the searches of some of a shard's games, chosen at random so that the sender cannot predict them."""
    shard = read_shard(request.shard)
    rng = np.random.default_rng(secrets.randbits(64))
    # Round at random, so that small shards are also audited at the requested share on average.
    game_count = min(request.games_max, int(request.share * len(shard) + rng.random()))
    samples_per_game = count_auditable_samples(shard)
    player = (
        _try_load_evaluator(request.player, shard.manifest.header.config_key)
        if game_count and samples_per_game.any()
        else None
    )
    if player is None:
        return AuditCounts()

    first, last = _choose_audit_games(samples_per_game, game_count * LAST_SAMPLES, rng)
    counts = AuditCounts()
    deadline = monotonic() + request.limit_s
    batch_size = last - first if player.on_gpu else 1  # a GPU takes about as long for all games as for one
    while first < last:
        started_at = monotonic()
        batch_size = min(batch_size, BATCH_GAMES_MAX)
        counts += audit_by_repeat_search(shard, first, min(last, first + batch_size), player.evaluator, rng)
        first = first + batch_size
        game_s = (monotonic() - started_at) / batch_size
        # Double the batch, as far as the remaining time allows.
        batch_size = min(2 * batch_size, int((deadline - monotonic()) / game_s))
        if batch_size < 1 or CheatingTest().find_violation(counts):
            break
    return counts


def _choose_audit_games(samples: IntArray, wanted: int, rng: np.random.Generator) -> tuple[int, int]:
    """Choose a random range `first .. last - 1` of games with at most `wanted` auditable samples in total.

    `samples` has the number of auditable samples of each game.
    """
    ends = np.cumsum(samples)
    starts = ends - samples
    latest_start = np.searchsorted(starts, ends[-1] - wanted)  # from here the range reaches the last game
    first = int(rng.integers(latest_start + 1))
    return first, int(np.searchsorted(ends, starts[first] + wanted, "right"))


@lru_cache(maxsize=4)
def _try_load_evaluator(player: str, key: ConfigKey) -> NamedEvaluator | None:
    """Load a player's evaluator. Return None if this node cannot, which is not the fault of the shard."""
    try:
        return load_evaluator(player, key, deterministic=True)
    except (RingriftError, ModuleNotFoundError) as error:  # a node that only coordinates may have no torch
        print(error, file=sys.stderr)  # noqa: T201 - for a person
        return None


def main() -> None:
    """Handle requests until the input ends."""
    os.nice(NICE)
    numba.set_num_threads(1)
    responses = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # send all other output to standard error, so that it cannot corrupt the responses
    for line in sys.stdin:
        request = ShardCheckRequest.model_validate_json(line)
        if request.replay:
            ensure_compiled(KernelSet.FIRST, lambda text: print(text, file=sys.stderr))  # noqa: T201 - for a person
        print(handle_request(request).model_dump_json(), file=responses, flush=True)


if __name__ == "__main__":
    main()
