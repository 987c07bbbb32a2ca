"""The canary job: plays the production net against other players, for registry/canary_observations.py to evaluate.

Openings are drawn without replacement: canaries with the same seed and different numbers play different openings
against the same opponent, until the book is used up.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime

from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.evaluation.matches.series import MatchSeries, SeriesHooks
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH, Opening, OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import CanarySpec
from ringrift_core.players.factory import Agent, load_agent
from ringrift_core.players.names import BUILT_IN_PLAYERS
from ringrift_core.storage import make_writable_folder

PURPOSE = "canary"  # recorded in the stored matches
DIGEST_SEED_BITS = 64  # leading bits of an opponent's digest that go into the seed


def run_canary_matches(spec: CanarySpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Play against every opponent, or until `stopped()`; `emit` gets device, progress, done or stopped reports."""
    key = ConfigKey.parse(spec.game)
    model, opponents = load_canary_agents(spec, key)
    make_writable_folder(spec.out)
    hooks = SeriesHooks(beat=make_raise_if_stopped(DeviceReporter(stopped, emit, [model.evaluator])))
    match_reports: list[dict[str, object]] = []
    try:
        for opponent in opponents:
            match_reports.append(play_and_store_match(spec, model, opponent, hooks))
            emit({"event": "progress", "opponents": len(opponents), "met": len(match_reports), **match_reports[-1]})
    except JobStopped:
        emit({"event": "stopped"})
        return
    emit({"event": "done", "model": model.identity.sha256, "blocks": match_reports})


def load_canary_agents(spec: CanarySpec, key: ConfigKey) -> tuple[Agent, list[Agent]]:
    """Load the net and its distinct opponents. Raises RulesError or StorageError if one cannot be loaded."""

    def agent(text: str) -> Agent:
        return load_agent(text, key, search=spec.search, device=spec.device, deterministic=spec.deterministic)

    player_names = [name if name in BUILT_IN_PLAYERS else f"{name}:{spec.sims}" for name in spec.opponents]
    opponents = {opponent.identity.id: opponent for opponent in map(agent, player_names)}
    return agent(f"{spec.model}:{spec.sims}"), list(opponents.values())


def play_and_store_match(spec: CanarySpec, model: Agent, opponent: Agent, hooks: SeriesHooks) -> dict[str, object]:
    """Play against one opponent and store the match; `wins` in the report has the games won in each block."""
    book = OpeningBook.of(spec.game, BOOK_BY_SEARCH[spec.search])
    players = book.key.players
    # Mix the opponent's digest into the seeds, so that each opponent gets its own openings.
    salt = int(opponent.identity.sha256, 16) >> (256 - DIGEST_SEED_BITS)
    seed = [spec.seed, spec.number, salt]
    blocks = -(-spec.games // players)  # rounded up
    openings = draw_fresh_openings(book, blocks, spec.number, [spec.seed, salt])

    series = MatchSeries(PURPOSE, model, opponent, book, openings, seed, hooks)
    games = series.play_all(CHUNK_GAMES)
    ended_at = datetime.now(UTC)
    path = write_match(spec.out, series.match(games, seed=spec.seed, purpose=PURPOSE, now=ended_at))

    won = [game.winner == 0 for game in games]
    return {
        "opponent": opponent.identity.sha256,
        "name": opponent.identity.name,
        "games": len(games),
        "wins": [sum(won[first : first + players]) for first in range(0, len(won), players)],
        "ended_at": ended_at.isoformat(),
        "match": path.stem,
    }


def draw_fresh_openings(book: OpeningBook, count: int, number: int, seed: Sequence[int]) -> tuple[Opening, ...]:
    """Draw the openings of canary `number`. Raises InvalidArgumentError if the book has fewer than `count`."""
    # Successive canaries take successive slices of the shuffled book. Each cycle through it has a new shuffle.
    cycle, index = divmod(number, max(1, len(book.openings) // count))
    first = index * count
    return book.draw(first + count, [*seed, cycle])[first:]
