"""The verification job: checks a stored gauntlet that guest machines have played, in whole or in part."""

from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from pathlib import Path

import numpy as np
import torch

from ringrift_core.audit.gauntlet import RequestedGauntlet, audit_decisions, verify_gauntlet
from ringrift_core.audit.match_moves import (
    DecisionChecker,
    MismatchMask,
    either_agent_checker,
    find_heuristic_mismatches,
    make_search_checker,
)
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.match_file import StoredMatch
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.gauntlet import gauntlet_settings
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import GauntletVerificationSpec
from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.search.evaluator import NoisyEvaluator
from ringrift_core.search.settings import NEWEST_SEARCH
from ringrift_core.storage import is_read_error

NOISY_SEARCHES = 4  # a decision that mismatches in both fp32 and int8 gets this many more searches, with noise
# The noise on the logits, about the error of bf16. More would also excuse the decisions of a similar net.
NOISE = 0.035


def verify_guest_gauntlet(spec: GauntletVerificationSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Check the result; emits a done report with what is wrong, or "" if the gauntlet passes."""
    request = spec.gauntlet
    key = ConfigKey.parse(request.game)
    champion = None if request.champion is None else request.champion.stem
    anchors = tuple(path.stem for path in request.anchors)
    requested = RequestedGauntlet(
        key, gauntlet_settings(request), request.candidate.stem, champion, anchors, spec.verdict, request.search
    )
    net_paths = (request.candidate, request.champion, *request.anchors)
    nets = {path.stem: path for path in net_paths if path is not None and path.exists()}

    decisions_checked = 0
    fault = ""
    try:
        matches = verify_gauntlet(requested, request.out, spec.result)
        checkers = DecisionCheckerCache(key, nets, request.sims, request.search, make_raise_if_stopped(stopped))
        book = OpeningBook.of(key, requested.settings.book)
        rng = np.random.default_rng()
        decisions_checked = audit_decisions(
            book, matches, spec.blocks, checkers.for_match, rng, spec.search_s, has_champion=champion is not None
        )
    except JobStopped:
        emit({"event": "stopped"})
        return
    except StorageError as error:
        if is_read_error(error):  # this node's disk must not count against the guest
            raise
        fault = str(error)
    emit({"event": "done", "fault": fault, "decisions": decisions_checked})


def make_decision_checker(
    net: Net, sims: int, search: int = NEWEST_SEARCH, options: Sequence[str] = ()
) -> DecisionChecker:
    """Make a checker for the decisions of a net that may have played in any precision.

    int8 rounds in the same way on every machine. A GPU's rounding cannot be repeated, so noise stands in for it.
    """
    device = choose_device("auto")
    exact = make_evaluator(net, device, deterministic=True)
    rounded = NetEvaluator(net, dtype=torch.int8)
    faster, slower = (rounded, exact) if device.type == "cpu" else (exact, rounded)
    noisy = make_search_checker(NoisyEvaluator(faster, NOISE, np.random.default_rng(1)), sims, search, options)
    checkers = [make_search_checker(faster, sims, search, options), make_search_checker(slower, sims, search, options)]
    return reduce(either_agent_checker, checkers + [noisy] * NOISY_SEARCHES)


class DecisionCheckerCache:
    """The decision checkers of the agents of a gauntlet."""

    def __init__(
        self, key: ConfigKey, nets: Mapping[str, Path], sims: int, search: int, beat: Callable[[], None]
    ) -> None:
        """Create an empty cache. `nets` has the files by digest. `beat` is called before each check and may raise."""
        self._key = key
        self._nets = nets
        self._sims = sims
        self._search = search
        self._beat = beat
        self._checkers: dict[tuple[str, tuple[str, ...]], DecisionChecker] = {  # by digest and search options
            (HEURISTIC_V1_DIGEST, ()): find_heuristic_mismatches,
        }

    def for_match(self, match: StoredMatch) -> Mapping[int, DecisionChecker]:
        """Return a match's checkers by player.

        The random player and the search without a net have none, because their decisions are random.
        """
        checkers = ((player, self._get_or_load(agent)) for player, agent in enumerate(match.agents))
        return {player: checker for player, checker in checkers if checker is not None}

    def _get_or_load(self, agent: MatchAgent) -> DecisionChecker | None:
        cache_key = agent.sha256, agent.options
        if agent.sha256 in self._nets and cache_key not in self._checkers:
            net = load_checkpoint(self._nets[agent.sha256], self._key).net
            checker = make_decision_checker(net, self._sims, self._search, agent.options)
            self._checkers[cache_key] = self._with_heartbeat(checker)
        return self._checkers.get(cache_key)

    def _with_heartbeat(self, checker: DecisionChecker) -> DecisionChecker:
        def check(batch: GameBatch, decisions: IntArray) -> MismatchMask:
            self._beat()
            return checker(batch, decisions)

        return check
