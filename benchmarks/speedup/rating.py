"""Chooses the nets of finished runs that are worth rating, and rates them on the frozen ladder."""

from collections.abc import Callable, Sequence
from math import ceil

import numba
import torch

from benchmarks.ladder import play_pair
from benchmarks.speedup.records import GAME, NetRating, RunFolder
from benchmarks.speedup.report import read_curve, read_target
from benchmarks.speedup.strength import nearest_net
from ringrift_core.evaluation.ratings.estimates import EloEstimate
from ringrift_core.evaluation.ratings.performance import NEAREST, Score, performance_rating
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import ladder_rungs
from ringrift_core.players.names import NET_SIMS

OUTLINE_SHARES = (1, 1 / 2, 1 / 4)  # the nets at these shares of a run's time are rated first
CHUNKS = 4  # a net's games are played in this many parts, and the rung is chosen again for each
FIRST_GUESS_ELO = 1600.0

RateNet = Callable[[RunFolder, str], NetRating]


def rate_groups(groups: Sequence[Sequence[RunFolder]], target_minutes: float, nets: int, rate: RateNet) -> None:
    """Outline each run's curve, and then rate the nets nearest to the target until `nets` per run have a rating."""
    folders = [folder for group in groups for folder in group]
    for folder in folders:
        record = folder.read()
        if not record.current_minutes:
            continue
        for share in OUTLINE_SHARES[:nets]:
            sha256 = nearest_net(record.current_minutes, share * record.elapsed_s / 60)
            if sha256 not in folder.read_ratings():
                folder.write_rating(sha256, rate(folder, sha256))

    for folder in folders:
        current_minutes = folder.read().current_minutes
        while len(ratings := folder.read_ratings()) < min(nets, len(current_minutes)):
            wanted_minutes = target_minutes
            if folder not in groups[0] and (curve := read_curve(folder)):
                wanted_minutes = curve.minutes_to(read_target(groups[0], target_minutes).elo).value
            unrated_nets = {sha256: minutes for sha256, minutes in current_minutes.items() if sha256 not in ratings}
            sha256 = nearest_net(unrated_nets, wanted_minutes)
            folder.write_rating(sha256, rate(folder, sha256))


def rate_on_ladder(folder: RunFolder, sha256: str, games: int) -> NetRating:
    """Play a net on one core against the rungs nearest to its running estimate, from openings of its own."""
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    key = ConfigKey.parse(GAME)
    rungs = {rung.name: EloEstimate(elo=rung.elo, margin=0) for rung in ladder_rungs(GAME)}
    minutes = folder.read().current_minutes[sha256]
    neighbour = min(folder.read_ratings().values(), key=lambda rating: abs(rating.minutes - minutes), default=None)
    estimate = EloEstimate(elo=FIRST_GUESS_ELO if neighbour is None else neighbour.elo, margin=0)
    chunk_games = key.players * ceil(games / CHUNKS / key.players)

    blocks: dict[str, list[int]] = {}
    for chunk in range(CHUNKS):
        nearest_rungs = sorted(rungs, key=lambda name: abs(rungs[name].elo - estimate.elo))[:NEAREST]
        rung = min(nearest_rungs, key=lambda name: sum(blocks.get(name, ())))
        result = play_pair(key, f"{folder.net(sha256)}:{NET_SIMS}", rung, chunk_games, extra_seed=[chunk])
        earlier_blocks = blocks.get(rung, [0] * len(result.blocks))
        blocks[rung] = [sum(counts) for counts in zip(earlier_blocks, result.blocks, strict=True)]
        estimate = performance_rating([Score(rungs[name], counts) for name, counts in blocks.items()])
    print(f"{folder.root}: {estimate.elo:.0f} ± {estimate.margin:.0f} Elo at minute {minutes:.1f}", flush=True)
    return NetRating(minutes, estimate.elo, estimate.margin, estimate.bound, blocks)
