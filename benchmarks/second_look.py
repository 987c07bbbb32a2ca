"""`python -m benchmarks.second_look GAME`: measures the cost and the reliability of auditing who played a game.

The expert plays in each precision; those of GPUs are emulated. In a gauntlet its opponents are slightly changed copies,
and their decisions are made again by the same nets, and once by each other (a liar that is hard to find out).
With --selfplay, the games of honest and faulty machines are audited, with one net and with changes in mid-game.
"""

import argparse
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from itertools import cycle, islice
from pathlib import Path
from tempfile import TemporaryDirectory
from time import process_time
from unittest.mock import patch

import numba
import numpy as np
import torch

from benchmarks.audited_players import PRECISIONS, CheatingPlayer, evaluator_in, perturbed
from ringrift_core.audit import repeated_searches
from ringrift_core.audit.cheat_detection import AuditCounts, CheatingTest
from ringrift_core.audit.match_moves import recompute_decisions
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH, OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import selfplay_settings
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.jobs.verification import make_decision_checker
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.players.names import expert_net_path
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.search.settings import NEWEST_SEARCH, default_settings
from ringrift_core.selfplay.game_loop import Selfplay
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_io import read_shard, write_shard
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardPlayer
from ringrift_core.training.stages import TRAINED

# Standard deviations of the factors by which weights are changed.
CHANGE = 0.05
LARGE_CHANGE = 0.3
SAMPLES_PER_NET = 2  # samples of a game between changes of net; a game on a small board then has about eight nets


def measure_gauntlets(net: Net, precisions: Sequence[str], games: int, sims: int, search: int) -> None:
    """Print the costs and the shares of odd decisions."""
    opponent_count = net.key.players - 1
    nets = [net] + [perturbed(net, CHANGE)] * opponent_count
    book = OpeningBook.of(net.key, BOOK_BY_SEARCH[search])
    rng = np.random.default_rng(1)
    examiners = [make_decision_checker(each, sims, search) for each in nets]
    swapped_examiners = [examiners[-1]] + [examiners[0]] * opponent_count
    for name in precisions:
        players = [
            SearchPlayer("net", evaluator_in(name, each), sims, np.random.default_rng(1), default_settings(search))
            for each in nets
        ]
        began = process_time()
        played = play_match(net.key, players, book.draw(games // net.key.players, 2)).games
        print(f"{len(played)} games in {name}: {process_time() - began:.1f} s")
        for who in ("the same nets", "each other") if name == "int8" else ("the same nets",):
            began = process_time()
            by = examiners if who == "the same nets" else swapped_examiners
            result = recompute_decisions(book, played, dict(enumerate(by)), rng)
            print(
                f"  by {who}: {result.mismatches} of {result.decisions} decisions are odd; "
                f"{process_time() - began:.1f} s"
            )


def measure_selfplay(net: Net, precisions: Sequence[str], spec: SelfplaySpec) -> None:
    """Audit the selfplay of honest and faulty machines, and print the counts for each."""
    successor = perturbed(net, CHANGE)
    exact = evaluator_in("fp32", net)
    fast = evaluator_in("int8", net)
    wrong = evaluator_in("int8", perturbed(net, LARGE_CHANGE))
    for name in precisions:
        audit(name, spec, [(evaluator_in(name, net), exact)])
    audit("int8, auditor in tf32", spec, [(fast, evaluator_in("tf32", net))])
    changing = [(fast, exact), (evaluator_in("bf16", successor), evaluator_in("fp32", successor))]
    audit("changing nets and precisions", spec, changing)
    for suffix, nets in (("", 1), (", changing nets", 2)):
        audit(f"wrong net{suffix}", spec, [(wrong, exact)] * nets)
        audit(f"random moves{suffix}", spec, [(fast, exact)] * nets, CheatingPlayer)


def audit(
    label: str, spec: SelfplaySpec, nets: Sequence[tuple[Evaluator, Evaluator]], kind: type[Selfplay] = Selfplay
) -> None:
    """Play with `nets` in turn, each as the player and the auditor evaluate it, and print the comparison."""
    key = ConfigKey.parse(spec.game)
    settings = selfplay_settings(spec, by_net=True)
    selfplay = kind(key, [nets[0][0]], settings, slots=spec.games, seed=spec.seed)
    ticks = selfplay.play(iter(range(spec.games)))
    finished = defaultdict[int, list[PlayedGame]](list)
    ticks_per_sample = round(settings.sims + settings.cheap_sims * (1 / settings.full_share - 1))
    for turn, (player, _) in cycle(enumerate(nets)):
        selfplay.change([player])
        if not (batches := list(islice(ticks, SAMPLES_PER_NET * ticks_per_sample if nets[1:] else None))):
            break
        finished[turn] += [game for batch in batches for game in batch]
    head = ShardHeader(
        key, key.players == 2, (ShardPlayer("net", "0" * 64),), asdict(settings), 1, "", datetime.now(UTC)
    )
    totals = defaultdict[str, AuditCounts](AuditCounts)
    rng = np.random.default_rng(spec.seed)
    for turn, games in finished.items():
        shard = read_shard(write_shard(spec.out / label, games, head))
        auditor = nets[turn][1]
        totals[label] += repeated_searches.audit_by_repeat_search(shard, 0, len(shard), auditor, rng)
        if nets[1:]:
            shard = replace(shard, manifest=replace(shard.manifest, takeovers=None))
            totals["  without takeovers"] += repeated_searches.audit_by_repeat_search(
                shard, 0, len(shard), auditor, rng
            )
        else:
            with patch.object(repeated_searches, "CONTROL_NOISE", 0.0):
                totals["  without noise"] += repeated_searches.audit_by_repeat_search(
                    shard, 0, len(shard), auditor, rng
                )
    for name, total in totals.items():
        print(f"{name}: {total}; {extrapolate(total)}", flush=True)


def extrapolate(compared: AuditCounts) -> str:
    """When a machine is accused if its counts continue at these rates; rare counts are left out as noise."""
    counts = [pair for pair in (compared.targets, compared.values, compared.choices) if sum(pair) >= 20]
    for positions in range(10, 20_000, 10):
        scaled = (np.array(counts) * positions / compared.rows).round().astype(int).tolist()
        if any(CheatingTest().find_violation(AuditCounts(targets=pair)) for pair in scaled):
            return f"accused after {positions} positions"
    return "not accused"


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("--selfplay", type=int, metavar="SIMS")
    parser.add_argument("--sims", type=int, default=TRAINED.test_sims, help="simulations, in gauntlets")
    parser.add_argument("--search", type=int, default=NEWEST_SEARCH, help="version, in gauntlets")
    parser.add_argument("--games", type=int, default=32)
    parser.add_argument("--precisions", nargs="*", choices=PRECISIONS, default=PRECISIONS)
    args = parser.parse_args()
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    net = load_checkpoint(expert_net_path(args.game), args.game).net
    if args.selfplay is None:
        measure_gauntlets(net, args.precisions, args.games, args.sims, args.search)
        return
    with TemporaryDirectory() as out:
        spec = SelfplaySpec(
            game=str(args.game), model="expert", out=Path(out), seed=1, games=args.games, sims=args.selfplay
        )
        measure_selfplay(net, args.precisions, spec)


if __name__ == "__main__":
    main()
