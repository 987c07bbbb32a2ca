"""Nets with strengths that nobody sees, and the games that show them: gauntlets and canaries as real ones leave them.

Every outcome depends on the seed of the world and that of the task alone, so a job that is done again finds the same.
"""

import hashlib
from datetime import UTC, datetime

import numpy as np

from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from managers.state.records.tasks import (
    AblationResult,
    CanaryBlocks,
    CanaryOutcome,
    CanaryTask,
    GauntletMatchup,
    GauntletOutcome,
    GauntletTask,
    TrainingTask,
)
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES, GauntletSettings, build_matchup_result, explain_verdict
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, SearchParameters, overall_verdict
from ringrift_core.evaluation.gate.gauntlet_result import MatchupResult as StoredRow
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import BETA, GateThresholds, alpha_for_nth_candidate, matchup_rules
from ringrift_core.evaluation.matches.match_file import OpeningBookRef
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import BUILT_IN_PLAYERS, NET_SIMS, UNIFORM_DIGEST
from tests.support.builders.cluster_state import rating_outcome

RANDOM, HEURISTIC = BUILT_IN_PLAYERS["random"].sha256, BUILT_IN_PLAYERS["heuristic"].sha256
FIRST_ELO, FIRST_SPREAD = 1400.0, 60.0  # of a first net; the heuristic has 1200
GAIN_ELO, GAIN_SPREAD = 60.0, 60.0  # of a net over its parent
MATCH = "0123456789abcdef"


class HiddenStrengths:
    """All nets of a world by digest, and the gauntlets that are stored in it."""

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self.elo: dict[str, float] = {RANDOM: 500.0, HEURISTIC: 1200.0, UNIFORM_DIGEST: 1000.0}
        self.size: dict[str, str] = {}  # by net
        self.results: dict[str, GauntletResult] = {}  # by stem

    def _rng(self, *keys: int) -> np.random.Generator:
        return np.random.default_rng([self._seed, *keys])

    def size_bytes(self, _name: str, _game: str) -> int:
        """Of a net's file."""
        return 1

    def net_size(self, name: str | None) -> str:
        """The size of a net; built-in players count as the smallest."""
        return self.size.get(name, "nano")

    def name_of(self, task: TrainingTask) -> str:
        """The name of the net that a training makes."""
        return hashlib.sha256(f"{self._seed}/{task.game}/{task.parent}/{task.seed}".encode()).hexdigest()

    def trained(self, task: TrainingTask) -> str:
        """The net that a training makes."""
        name = self.name_of(task)
        rng = self._rng(task.seed)
        if task.parent is None:
            self.elo.setdefault(name, float(rng.normal(FIRST_ELO, FIRST_SPREAD)))
        else:
            self.elo.setdefault(name, self.elo[task.parent] + float(rng.normal(GAIN_ELO, GAIN_SPREAD)))
        return name

    def brought(self, label: str, elo: float) -> str:
        """A net that a person brings."""
        name = hashlib.sha256(f"{self._seed}/{label}".encode()).hexdigest()
        self.elo[name] = elo
        return name

    def wins(self, one: str, other: str, players: int, blocks: int, rng: np.random.Generator) -> list[int]:
        """Games won in each block by a net against copies of another one."""
        share = elo_to_win_rate(self.elo[one] - self.elo[other], players)
        return [int(won) for won in rng.binomial(players, share, size=blocks)]

    def qualifying(self, task: GauntletTask) -> tuple[int, int]:
        """Games and wins of the first look at a candidate."""
        assert task.champion is not None
        players = ConfigKey.parse(task.game).players
        blocks = -(-task.form.qualify_games // players)
        return blocks * players, sum(self.wins(task.candidate, task.champion, players, blocks, self._rng(task.seed, 1)))

    def gauntlet(self, task: GauntletTask) -> GauntletOutcome:
        """A whole gauntlet, stored."""
        rows = self._rows(task)
        result = GauntletResult(
            config_key=task.game,
            candidate=net_agent(task.candidate, task.form.sims),
            candidate_number=task.candidate_number,
            search=SearchParameters(considered=16, visit_weight=50.0, value_weight=0.1),
            book=OpeningBookRef(name="book", sha256="0" * 64),
            seed=task.seed,
            games_min=task.form.games or 50,
            rows=rows,
            verdict=overall_verdict(rows),
            reason=explain_verdict(rows),
            created_at=datetime(2026, 1, 1, tzinfo=UTC),
        )
        stem = hashlib.sha256(result.model_dump_json().encode()).hexdigest()[:16]
        self.results[stem] = result
        return GauntletOutcome(
            result=stem,
            verdict=result.verdict.value,
            reason=result.reason,
            rows=tuple(told_row(row) for row in rows if row.opponent not in ABLATIONS),
            ablations=tuple(
                AblationResult(**row.model_dump(mode="json", include=set(AblationResult.model_fields)))
                for row in rows
                if row.opponent in ABLATIONS
            ),
            champion_share=next((row.share for row in rows if row.opponent is OpponentRole.CHAMPION), None),
        )

    def rating(self, task: RatingTask) -> RatingOutcome:
        """An exact rating, at the cost of three matches."""
        return rating_outcome(self.elo[task.model], games=3 * task.games)

    def canary(self, task: CanaryTask) -> CanaryOutcome:
        """A whole shadow tournament."""
        players = ConfigKey.parse(task.game).players
        rng = self._rng(task.seed, task.number, 2)
        names = [BUILT_IN_PLAYERS[it].sha256 if it in BUILT_IN_PLAYERS else it for it in task.opponents]
        return CanaryOutcome(
            blocks=tuple(
                CanaryBlocks(
                    opponent=name,
                    wins=tuple(self.wins(task.model, name, players, task.games // players, rng)),
                    match=MATCH,
                )
                for name in names
            ),
        )

    def _rows(self, task: GauntletTask) -> tuple[StoredRow, ...]:
        opponents = [(OpponentRole.RANDOM, RANDOM), (OpponentRole.HEURISTIC, HEURISTIC)]
        opponents += (
            [(OpponentRole.CHAMPION, task.champion)] if task.champion else [(OpponentRole.NO_NET, UNIFORM_DIGEST)]
        )
        opponents += [(OpponentRole.ANCHOR, anchor) for anchor in task.anchors]
        rows: list[StoredRow] = []
        for number, (role, opponent) in enumerate(opponents):
            rows.append(self._row(task, role, opponent, number))
            if not rows[-1].passes:
                break
        return tuple(rows)

    def _row(self, task: GauntletTask, role: OpponentRole, opponent: str, number: int) -> StoredRow:
        form, players = task.form, ConfigKey.parse(task.game).players
        rule = matchup_rules(players, GateThresholds(form.random, form.heuristic, form.champion))[role]
        test = Sprt(rule.h0, rule.h1, alpha_for_nth_candidate(task.candidate_number), BETA)
        settings = GauntletSettings(games=form.games, games_max=form.games_max)
        least, most = settings.blocks(rule, players)
        wins = self.wins(task.candidate, opponent, players, most, self._rng(task.seed, 10 + number))
        played = least
        while played < most and test.outcome(_counts(wins[:played], players)) is SprtOutcome.UNDECIDED:
            played = min(played + CHUNK_GAMES // players, most)
        agent = _simple(role) if role in BUILT_IN_PLAYERS else net_agent(opponent, task.form.sims)
        return build_matchup_result(rule, agent, test, _counts(wins[:played], players), f"{number:016x}")


def _counts(wins: list[int], players: int) -> tuple[int, ...]:
    return tuple(int(count) for count in np.bincount(wins, minlength=players + 1))


def net_agent(sha256: str, sims: int = NET_SIMS) -> MatchAgent:
    return MatchAgent(name="net", sha256=sha256, sims=sims, version=1)


def _simple(role: OpponentRole) -> MatchAgent:
    known = BUILT_IN_PLAYERS[role.value]
    return MatchAgent(name=known.label, sha256=known.sha256, sims=None)


def told_row(row: StoredRow) -> GauntletMatchup:
    """A row as a job reports it."""
    return GauntletMatchup(
        opponent=row.opponent.value,
        sha256=row.agent.sha256,
        games=row.games,
        wins=row.wins,
        share=row.share,
        low=row.low,
        high=row.high,
        outcome=row.outcome.value,
        blocks=row.blocks,
    )
