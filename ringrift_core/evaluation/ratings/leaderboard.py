"""Leaderboards: rates the agents of stored matches and lists them best first, one table per configuration."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.matches.match_file import StoredMatch, read_match, read_rated_matches
from ringrift_core.evaluation.ratings import joint_fit
from ringrift_core.evaluation.ratings.goodness_of_fit import GoodnessOfFit, check_fit
from ringrift_core.evaluation.ratings.joint_fit import AnchorConnectivity, Rating
from ringrift_core.evaluation.ratings.outcomes import GameTally, tally_by_config
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.records.result_files import replace_unprintable

NAME_COLUMNS_MAX = 48
POOR_FIT_P_VALUE = 0.01  # below it the table warns that the ratings do not explain the games
CONNECTIVITY_NOTES = {
    AnchorConnectivity.MEASURED: "",
    AnchorConnectivity.ONE_SIDED: (
        "one-sided: this group won all or lost all its games, so its rating gap to the others cannot be estimated"
    ),
    AnchorConnectivity.UNCONNECTED: "unconnected: no games against the others; the rating is a guess",
}


@dataclass(frozen=True, slots=True)
class LeaderboardRow:
    """An agent's line in the leaderboard."""

    rank: int  # from 1
    agent: MatchAgent  # with its latest name
    rating: Rating


@dataclass(frozen=True, slots=True)
class Leaderboard:
    """The rated agents of one configuration, best first."""

    ratings: joint_fit.FittedRatings
    rows: tuple[LeaderboardRow, ...]  # best first
    consistency: GoodnessOfFit

    @property
    def tally(self) -> GameTally:
        """The games that the ratings are fitted to."""
        return self.ratings.tally


def read_all_matches(paths: Iterable[Path]) -> Iterator[StoredMatch]:
    """Read the matches of folders and files.

    Raises StorageError at the first that is damaged, of other rules or invalid.
    """
    return chain.from_iterable(read_rated_matches(path) if path.is_dir() else [read_match(path)] for path in paths)


def tally_match_files(paths: list[Path], key: ConfigKey | None = None) -> GameTally:
    """Count the games of one configuration. `key` may be left out if the files have only one.

    Raises StorageError if there are no such games.
    """
    tallies = tally_by_config(read_all_matches(paths))
    locations = ", ".join(map(str, paths))
    if not tallies:
        raise StorageError(f"{locations}: no stored matches; play some with ringrift tournament --out FOLDER")
    if key is None and len(tallies) > 1:
        raise StorageError(f"{locations} contains matches of {', '.join(tallies)}; choose one with --game")
    game = str(key) if key else next(iter(tallies))
    if game not in tallies:
        raise StorageError(f"{locations}: no stored matches of {game}, only of {', '.join(tallies)}")
    return tallies[game]


def build_leaderboard(tally: GameTally) -> Leaderboard:
    """Rate all agents. Raises PreconditionError if there are no games."""
    ratings = joint_fit.fit_ratings(tally)
    ranked = enumerate(ratings.ratings(), start=1)
    rows = tuple(LeaderboardRow(rank, tally.agents[rating.agent], rating) for rank, rating in ranked)
    return Leaderboard(ratings, rows, check_fit(ratings))


def leaderboard_to_json(board: Leaderboard) -> dict[str, object]:
    """The leaderboard as `ringrift tournament --json` prints it (docs/reference/cli.md)."""
    tally = board.tally
    fit = board.consistency
    return {
        "game": str(tally.key),
        "games": tally.games,
        "matches": tally.matches,
        "anchored": board.ratings.is_anchored,
        "agents": [
            {
                "rank": row.rank,
                "id": row.agent.id,
                "name": row.agent.name,
                "sha256": row.agent.sha256,
                "sims": row.agent.sims,
                "search": row.agent.search,
                "version": row.agent.version,
                "elo": round(row.rating.elo, 2),
                "se": round(row.rating.se, 2),
                "margin": round(row.rating.confidence_half_width, 2),
                "games": row.rating.games,
                "wins": row.rating.wins,
                "link": row.rating.link.value,
            }
            for row in board.rows
        ],
        "seats": [{"elo": round(elo, 2), "se": round(se, 2)} for elo, se in board.ratings.seats()],
        "consistency": {
            "chi_square": round(fit.chi_square, 3),
            "freedom": round(fit.freedom, 3),
            "p_value": fit.p_value,
            "worst": list(fit.worst),
            "triads": fit.triads,
            "sure_triads": fit.sure_triads,
        },
    }


def format_leaderboard(board: Leaderboard) -> str:
    """The leaderboard as text, with notes on uncertain ratings, the advantage of seats and the quality of the fit."""
    tally = board.tally
    anchor = "heuristic-v1 has" if board.ratings.is_anchored else "heuristic-v1 did not play: the mean rating is"
    names = list(unique_display_names(row.agent for row in board.rows).values())
    width = max(map(len, [*names, "agent"]))
    lines = [
        f"{tally.key}: {tally.games:,} games in {tally.matches:,} matches; {anchor} {joint_fit.ANCHOR_ELO:.0f} Elo",
        f"{'':>4}  {'agent':{width}}  {'sims':>6}  {'elo':>6}  {'±95 %':>6}  {'games':>7}  {'wins':>7}",
    ]

    for row, name in zip(board.rows, names, strict=True):
        rating = row.rating
        margin = row.rating.confidence_half_width
        sims = "-" if row.agent.sims is None else row.agent.sims
        mark = "" if rating.link is AnchorConnectivity.MEASURED else f"  {rating.link.value}"
        lines.append(
            f"{row.rank:>4}  {name:{width}}  {sims:>6}  {rating.elo:>6.0f}  {margin:>6.0f}  {rating.games:>7}  "
            f"{rating.wins:>7}{tally.search_version_suffix(row.agent)}{mark}"
        )

    links = {row.rating.link for row in board.rows} - {AnchorConnectivity.MEASURED}
    lines += [CONNECTIVITY_NOTES[link] for link in AnchorConnectivity if link in links]
    return "\n".join([*lines, *_footnotes(board)])


def unique_display_names(agents: Iterable[MatchAgent]) -> dict[str, str]:
    """Return a display name for each agent id. Agents that share a name get the start of their digest added."""
    names = {agent.id: replace_unprintable(agent.name)[:NAME_COLUMNS_MAX] for agent in agents}
    counts = Counter(names.values())
    return {key: f"{name} ({key[:8]})" if counts[name] > 1 else name for key, name in names.items()}


def _footnotes(board: Leaderboard) -> list[str]:
    seats = [f"seat {seat}: {elo:+.0f} ± {Z * se:.0f}" for seat, (elo, se) in enumerate(board.ratings.seats(), start=1)]
    fit = board.consistency
    notes = [f"Elo advantage of starting in {', '.join(seats)}"]
    if fit.p_value is not None and fit.p_value < POOR_FIT_P_VALUE:
        worst = " and ".join(unique_display_names(board.tally.agents.values())[agent] for agent in fit.worst)
        notes.append(f"the ratings fit the results poorly, especially those of {worst} (p = {fit.p_value:.2g})")
    elif fit.p_value is not None:
        notes.append(f"the ratings fit the results (p = {fit.p_value:.2g})")
    if fit.triads:
        cycles = f"{fit.sure_triads} clear, {fit.triads - fit.sure_triads} narrow"
        notes.append(f"cycles in which A beats B, B beats C and C beats A: {cycles}")
    return notes
