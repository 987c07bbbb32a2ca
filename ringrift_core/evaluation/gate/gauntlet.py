"""GameGauntlet tests a candidate against each opponent in turn, cheap ones first, until it fails against one.

The match against one opponent is a matchup. It starts from the opening book and is played in chunks; after each chunk a
sequential test (sprt.py) decides whether to continue. A GPU plays several chunks at once, and the test still stops at
the first one that decides. The numbers are in thresholds.py, and the rationale in docs/design/evaluation.md.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import chain, islice
from pathlib import Path

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.confidence_intervals import block_win_rate_interval
from ringrift_core.evaluation.gate import gauntlet_result
from ringrift_core.evaluation.gate.ablations import ablation_roles, candidate_in_matchup
from ringrift_core.evaluation.gate.distributed_matchup import (
    NO_HELPERS,
    AdaptiveHelperTimeout,
    ChunkRange,
    HelperHooks,
    MatchupRunner,
)
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.gate.thresholds import (
    BETA,
    DEFAULT_THRESHOLDS,
    GAMES_MIN,
    GateThresholds,
    MatchupTestSpec,
    alpha_for_nth_candidate,
    matchup_rules,
)
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.evaluation.matches.runner import MatchGameRecord, MatchResult
from ringrift_core.evaluation.matches.series import NO_HOOKS, MatchSeries, SeriesHooks
from ringrift_core.evaluation.openings import NEWEST_BOOK, Opening, OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import Agent, load_agent, with_search
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.search.settings import GumbelSettings
from ringrift_core.storage import make_writable_folder

PURPOSE = "gauntlet"  # the `purpose` of a gauntlet's stored matches
# Games played in lockstep: enough to fill the batches of a CPU, few enough to stop soon after the test decides.
CHUNK_GAMES = 64


@dataclass(frozen=True, slots=True)
class GauntletOpponent:
    """An opponent; its role selects the thresholds of its matchup."""

    role: OpponentRole
    agent: Agent


@dataclass(frozen=True, slots=True)
class GauntletSettings:
    """The thresholds of a gauntlet and the limits on its number of games."""

    seed: int = 1
    games: int | None = None  # minimum per opponent before a decision; None: GAMES_MIN, or `games_max` if less
    games_max: int | None = None  # maximum per opponent; None: the cap in thresholds.py, or `games` if more
    candidate_number: int = 1  # counts the candidates since the champion was promoted; later ones get a smaller alpha
    thresholds: GateThresholds = DEFAULT_THRESHOLDS
    book: int = NEWEST_BOOK  # version of the opening book

    def __post_init__(self) -> None:
        """Raise InvalidArgumentError if a number is out of range or `games` exceeds `games_max`."""
        if self.games is not None and self.games < 1:
            raise InvalidArgumentError("a gauntlet must play at least one game against each opponent")
        if self.games_max is not None and self.games_max < (self.games or 1):
            raise InvalidArgumentError(
                f"the maximum of {self.games_max} games is below the minimum of {self.games or 1}"
            )
        if not 0 <= self.seed < 1 << 63:
            raise InvalidArgumentError("a seed must be in 0..2^63-1")

    @property
    def games_min(self) -> int:
        """Minimum number of games against an opponent before a decision."""
        if self.games is not None:
            return self.games
        return GAMES_MIN if self.games_max is None else min(GAMES_MIN, self.games_max)

    def blocks(self, row: MatchupTestSpec, players: int) -> tuple[int, int]:
        """Return the minimum and maximum number of blocks of a matchup.

        Raises InvalidArgumentError if no whole number of blocks lies within the limits on games.
        """
        blocks_min = -(-self.games_min // players)  # rounded up
        blocks_max = (self.games_max or row.cap) // players
        # A limit that was left at its default gives way to one that was set.
        if self.games_max is None:
            blocks_max = max(blocks_min, blocks_max)
        elif self.games is None:
            blocks_min = min(blocks_min, blocks_max)
        if not 0 < blocks_min <= blocks_max:
            raise InvalidArgumentError(
                f"the number of games must be a multiple of {players}, so that the seats rotate; none fits "
                f"{self.games or 1} to {self.games_max} games; raise the maximum"
            )
        return blocks_min, blocks_max


@dataclass(frozen=True, slots=True)
class MatchupProgress:
    """Progress of the matchup that is being played."""

    opponent: OpponentRole
    name: str
    games: int
    cap: int
    wins: int
    llr: float
    bounds: tuple[float, float]


def gauntlet_opponents(
    key: ConfigKey, champion: Agent | None = None, anchors: Sequence[Agent] = ()
) -> list[GauntletOpponent]:
    """List a candidate's opponents: random, heuristic, the champion, and each anchor that is not among them."""
    opponents = [
        GauntletOpponent(role, load_agent(role, key)) for role in (OpponentRole.RANDOM, OpponentRole.HEURISTIC)
    ]
    if champion:
        opponents.append(GauntletOpponent(OpponentRole.CHAMPION, champion))
    for anchor in anchors:
        if all(anchor.identity.id != opponent.agent.identity.id for opponent in opponents):
            opponents.append(GauntletOpponent(OpponentRole.ANCHOR, anchor))
    return opponents


def ablation_opponents(key: ConfigKey, candidate: MatchAgent) -> list[GauntletOpponent]:
    """The opponents that show whether a candidate's strength comes from its net."""
    players = {
        OpponentRole.NO_SOLVER: "heuristic",
        OpponentRole.NO_NET: ":".join(["random", str(candidate.sims), *candidate.options]),
    }
    roles = ablation_roles(candidate.search)
    return [GauntletOpponent(role, load_agent(players[role], key, search=candidate.search)) for role in roles]


class GameGauntlet:
    """Runs gauntlets of one configuration and stores their matches and results in one folder."""

    def __init__(
        self,
        key: ConfigKey,
        settings: GauntletSettings,
        folder: Path,
        watch: SeriesHooks = NO_HOOKS,
        helpers: HelperHooks = NO_HELPERS,
    ) -> None:
        """Load the opening book. Raises InvalidArgumentError if it is too small for the longest matchup."""
        self._key = key
        self._settings = settings
        self._folder = folder
        self._hooks = watch
        self._helpers = helpers
        self._timeout = AdaptiveHelperTimeout()
        self._book = OpeningBook.of(key, settings.book)
        self._alpha = alpha_for_nth_candidate(settings.candidate_number)
        self._rules = matchup_rules(key.players, settings.thresholds)

        # Draw once now, so that a book that is too small fails before any game is played.
        blocks_max = max(settings.blocks(rule, key.players)[1] for rule in self._rules.values())
        self._book.draw(blocks_max, settings.seed)

    def run(
        self,
        candidate: Agent,
        opponents: Sequence[GauntletOpponent],
        now: datetime,
        progress: Callable[[MatchupProgress], None] = lambda _: None,
    ) -> gauntlet_result.GauntletResult:
        """Play the opponents, cheap ones first, until a matchup is not passed; `now` is stored as `created_at`."""
        validate_opponents(candidate, opponents)
        make_writable_folder(self._folder)

        matchups: list[gauntlet_result.MatchupResult] = []
        for number, opponent in enumerate(self.matchup_order(candidate, opponents)):
            matchups.append(self._play_matchup(number, candidate, opponent, now, progress))
            if not matchups[-1].passes:
                break

        search = GumbelSettings()
        return gauntlet_result.GauntletResult(
            form=gauntlet_result.oldest_format(candidate.identity, matchups),
            config_key=str(self._key),
            candidate=candidate.identity,
            candidate_number=self._settings.candidate_number,
            search=gauntlet_result.SearchParameters(
                considered=search.considered, visit_weight=search.visit_weight, value_weight=search.value_weight
            ),
            book=self._book.record,
            seed=self._settings.seed,
            games_min=self._settings.games_min,
            rows=tuple(matchups),
            verdict=gauntlet_result.overall_verdict(tuple(matchups)),
            reason=explain_verdict(matchups),
            created_at=now,
        )

    def matchup_order(self, candidate: Agent, opponents: Sequence[GauntletOpponent]) -> list[GauntletOpponent]:
        """Return the opponents in playing order.

        A candidate that searches, and meets both baselines but no champion, also gets the ablations.
        """
        roles = {opponent.role for opponent in opponents} - {OpponentRole.ANCHOR}
        is_first_gauntlet = roles == {OpponentRole.RANDOM, OpponentRole.HEURISTIC}
        if is_first_gauntlet and candidate.identity.sims:
            opponents = [*opponents, *ablation_opponents(self._key, candidate.identity)]
        return sort_opponents(opponents)

    def save_result(self, result: gauntlet_result.GauntletResult) -> Path:
        """Write a result next to its matches. Return its path."""
        return gauntlet_result.write_gauntlet(self._folder, result)

    def _play_matchup(
        self,
        number: int,
        candidate: Agent,
        opponent: GauntletOpponent,
        now: datetime,
        progress: Callable[[MatchupProgress], None],
    ) -> gauntlet_result.MatchupResult:
        """Play one opponent until the test decides or the games run out, and store the match."""
        rule = self._rules[opponent.role]
        test = Sprt(rule.h0, rule.h1, self._alpha, BETA)
        series = self.series(number, candidate, opponent)

        # Several chunks may be played at once, but the test sees them one by one. So where it stops does not depend on
        # how they were grouped.
        chunks = self.chunks(opponent.role)
        joined_chunks = join_chunks(chunks, series.chunks_at_once)
        runner = MatchupRunner(number, series, joined_chunks, self._helpers, self._timeout)
        game_stream = chain.from_iterable(runner)

        games: list[MatchGameRecord] = []
        result = series.result(games)
        for first, last in chunks:
            games += islice(game_stream, (last - first) * self._key.players)
            result = series.result(games)
            progress(self._build_progress(opponent, test, result))
            if len(games) >= self._settings.games_min and test.outcome(result.blocks()) is not SprtOutcome.UNDECIDED:
                break

        match = series.match(games, seed=self._settings.seed, purpose=PURPOSE, now=now)
        path = write_match(self._folder, match)
        return build_matchup_result(rule, opponent.agent.identity, test, result.blocks(), path.stem)

    def series(self, number: int, candidate: Agent, opponent: GauntletOpponent) -> MatchSeries:
        """The series of matchup `number`, with openings for its maximum number of games."""
        openings = self.openings(number, opponent.role)
        seed = self._matchup_seed(number)
        player = with_search(candidate, candidate_in_matchup(candidate.identity, opponent.role))
        return MatchSeries(f"row {number}", player, opponent.agent, self._book, openings, seed, self._hooks)

    def openings(self, number: int, role: OpponentRole) -> tuple[Opening, ...]:
        """The openings of matchup `number`, one for each block of its maximum number of games."""
        _, blocks_max = self._settings.blocks(self._rules[role], self._key.players)
        return self._book.draw(blocks_max, self._matchup_seed(number))

    def _matchup_seed(self, number: int) -> list[int]:
        """Return the seed that gives a matchup its own openings and random generators."""
        return [self._settings.seed, number]

    def chunks(self, role: OpponentRole) -> tuple[ChunkRange, ...]:
        """Cut a matchup into chunks. One ends at the minimum number of blocks, where the test may first decide."""
        blocks_min, blocks_max = self._settings.blocks(self._rules[role], self._key.players)
        blocks_per_chunk = max(1, CHUNK_GAMES // self._key.players)
        chunks: list[ChunkRange] = []
        first = 0
        while first < blocks_max:
            last = min(first + blocks_per_chunk, blocks_min if first < blocks_min else blocks_max)
            chunks.append((first, last))
            first = last
        return tuple(chunks)

    def _build_progress(self, opponent: GauntletOpponent, test: Sprt, result: MatchResult) -> MatchupProgress:
        _, blocks_max = self._settings.blocks(self._rules[opponent.role], self._key.players)
        return MatchupProgress(
            opponent=opponent.role,
            name=opponent.agent.identity.name,
            games=len(result.games),
            cap=blocks_max * self._key.players,
            wins=result.wins[0],
            llr=test.llr(result.blocks()),
            bounds=test.bounds,
        )


def join_chunks(chunks: Sequence[ChunkRange], at_once_max: int) -> tuple[ChunkRange, ...]:
    """Join consecutive chunks into longer ones: two at first, then as many as came before, up to `at_once_max`.

    Games after the chunk at which the test decides are discarded; this keeps them to at most half of all.
    """
    joined_chunks = []
    chunks_used = 0
    while group := chunks[chunks_used : chunks_used + min(at_once_max, max(2, chunks_used))]:
        joined_chunks.append((group[0][0], group[-1][1]))
        chunks_used += len(group)
    return tuple(joined_chunks)


def sort_opponents(opponents: Sequence[GauntletOpponent]) -> list[GauntletOpponent]:
    """Sort opponents in the order in which they are played: cheap ones first."""
    return sorted(opponents, key=lambda opponent: tuple(OpponentRole).index(opponent.role))


def validate_opponents(candidate: Agent, opponents: Sequence[GauntletOpponent]) -> None:
    """Raise InvalidArgumentError if there are no opponents, or the candidate is also the champion or an anchor."""
    if not opponents:
        raise InvalidArgumentError("a gauntlet needs at least one opponent")
    for opponent in opponents:
        is_candidate = opponent.agent.identity.id == candidate.identity.id
        if is_candidate and opponent.role in {OpponentRole.CHAMPION, OpponentRole.ANCHOR}:
            raise InvalidArgumentError(f"the candidate cannot also be the {opponent.role}: {candidate.identity.name}")


def build_matchup_result(
    rule: MatchupTestSpec, agent: MatchAgent, test: Sprt, blocks: Sequence[int], match: str
) -> gauntlet_result.MatchupResult:
    """Summarise a finished matchup. `blocks[k]` counts the blocks in which the candidate won k games."""
    games = sum(blocks) * (len(blocks) - 1)
    wins = sum(won * count for won, count in enumerate(blocks))
    low, high = block_win_rate_interval(blocks)
    return gauntlet_result.MatchupResult(
        opponent=rule.opponent,
        agent=agent,
        games=games,
        wins=wins,
        losses=games - wins,
        blocks=tuple(blocks),
        share=wins / games,
        low=low,
        high=high,
        h0=test.h0,
        h1=test.h1,
        alpha=test.alpha,
        beta=test.beta,
        llr=test.llr(blocks),
        outcome=test.outcome(blocks),
        needs=rule.needs,
        match=match,
    )


def explain_verdict(matchups: Sequence[gauntlet_result.MatchupResult]) -> str:
    """Explain a verdict in one sentence: who was beaten, or why the last matchup was not passed."""
    matchup = matchups[-1]
    if matchup.passes:
        return f"passed against {', '.join(result.opponent.label for result in matchups)}"
    score = f"won {matchup.wins} of {matchup.games} games against {matchup.opponent.label} ({matchup.share:.1%})"
    if matchup.outcome is SprtOutcome.FAILED:
        return f"{score}: that rules out a win rate of {matchup.h1:.1%} or more"
    return f"{score}: a win rate above {matchup.h0:.1%} was not proven within the game limit"
