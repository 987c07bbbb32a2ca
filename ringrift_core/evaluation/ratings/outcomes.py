"""Counts the games of stored matches by their agents and final places.

Ratings, leaderboards and learning curves are computed from these tallies. Each configuration has its own. An agent is
identified by its id (digest and simulations; names are only labels). A game or block that several files hold counts
once.
"""

import hashlib
from array import array
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from ringrift_core.errors import PreconditionError
from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.match_agent import MatchAgent

GAME_DIGEST_BYTES = 16


@dataclass(frozen=True, slots=True)
class FinishOrder:
    """The agents of a game and their final places; `from_ranks` makes one from competition ranks."""

    agents: tuple[str, ...]  # ids, in the order of the seats at the start; a later swap of seats changes nothing
    places: tuple[int, ...]  # 1 for the winner alone, then 2, 3, ..; those with equal places are tied

    @staticmethod
    def from_ranks(agents: tuple[str, ...], ranks: tuple[int, ...], winner: int) -> "FinishOrder":
        """Convert competition ranks to places; only agent `winner` (from 0) gets place 1, whatever rank others have."""
        loser_ranks = sorted({rank for agent, rank in enumerate(ranks) if agent != winner})
        places = tuple(1 if agent == winner else loser_ranks.index(rank) + 2 for agent, rank in enumerate(ranks))
        return FinishOrder(agents, places)

    @property
    def winner(self) -> str:
        """Id of the agent that won."""
        return self.agents[self.places.index(1)]


@dataclass(frozen=True, slots=True)
class OpeningBlock:
    """The agents that played one opening, and the winners of its games, one per rotation of the seats."""

    agents: tuple[str, ...]  # ids, ascending
    winners: tuple[str, ...]  # ids, ascending


@dataclass(frozen=True, slots=True)
class GameTally:
    """The counts of all games of one configuration."""

    key: ConfigKey
    finishes: Mapping[FinishOrder, int]  # number of games
    agents: Mapping[str, MatchAgent]  # by id; the latest labels, completed from older ones
    matches: int
    blocks: Mapping[OpeningBlock, int] = field(default_factory=dict)  # number of openings

    @property
    def games(self) -> int:
        """Number of games."""
        return sum(self.finishes.values())

    def search_version_suffix(self, agent: MatchAgent) -> str:
        """A suffix for an agent's line in a table: its search version, if the tally has more than one."""
        is_mixed = any(other.sims and other.search != agent.search for other in self.agents.values())
        return f"  search {agent.search}" if agent.sims and is_mixed else ""

    def games_by_agent(self) -> Counter[str]:
        """Count the games of each agent. A game counts once even if the agent took several seats."""
        return _sum_by_agent((agent, count) for finish, count in self.finishes.items() for agent in set(finish.agents))

    def wins_by_agent(self) -> Counter[str]:
        """First places of each agent, whichever of its seats won."""
        return _sum_by_agent((finish.winner, count) for finish, count in self.finishes.items())

    def blocks_by_wins(self, agent: str, rival: str) -> tuple[int, ...]:
        """Number of blocks in which an agent won 0, 1, .. P games, [P + 1]; all other seats are copies of `rival`."""
        lineup = tuple(sorted([agent, *[rival] * (self.key.players - 1)]))
        counts = [0] * (self.key.players + 1)
        for block, openings in self.blocks.items():
            if block.agents == lineup:
                counts[block.winners.count(agent)] += openings
        return tuple(counts)


def tally_by_config(matches: Iterable[StoredMatch]) -> dict[str, GameTally]:
    """The tally of each configuration, by config key."""
    builders: dict[str, _TallyBuilder] = {}
    for match in matches:
        builders.setdefault(match.config_key, _TallyBuilder()).add_match(match)
    return {key: builders[key].build(ConfigKey.parse(key)) for key in sorted(builders)}


def tally_one_config(matches: Iterable[StoredMatch], key: ConfigKey) -> GameTally:
    """Return the tally of one configuration. Raises PreconditionError if it has no matches."""
    tally = tally_by_config(matches).get(str(key))
    if tally is None:
        raise PreconditionError(f"no stored games of {key} to count")
    return tally


@dataclass(slots=True)
class _TallyBuilder:
    finishes: Counter[FinishOrder] = field(default_factory=Counter)
    labels: dict[str, tuple[datetime, MatchAgent]] = field(default_factory=dict)
    seen: set[bytes] = field(default_factory=set)
    seen_blocks: set[tuple[bytes, ...]] = field(default_factory=set)
    blocks: Counter[OpeningBlock] = field(default_factory=Counter)
    matches: int = 0

    def add_match(self, match: StoredMatch) -> None:
        self.matches += 1
        created_at = match.created_at if match.created_at.tzinfo else match.created_at.replace(tzinfo=UTC)
        for agent in match.agents:
            self._merge_agent_metadata(created_at, agent)
        for first in range(0, len(match.games), match.players):
            self._add_block(match, match.games[first : first + match.players])

    def _add_block(self, match: StoredMatch, games: Sequence[StoredGame]) -> None:
        finishes = [_finish_order(match, game) for game in games]
        digests = [_game_digest(finish.agents, game) for finish, game in zip(finishes, games, strict=True)]
        for finish, digest in zip(finishes, digests, strict=True):
            if digest not in self.seen:
                self.seen.add(digest)
                self.finishes[finish] += 1

        block_id = tuple(sorted(digests))
        if block_id not in self.seen_blocks:
            self.seen_blocks.add(block_id)
            winners = sorted(finish.winner for finish in finishes)
            self.blocks[OpeningBlock(tuple(sorted(finishes[0].agents)), tuple(winners))] += 1

    def build(self, key: ConfigKey) -> GameTally:
        agents = {name: self.labels[name][1] for name in sorted(self.labels)}
        return GameTally(key, dict(self.finishes), agents, self.matches, dict(self.blocks))

    def _merge_agent_metadata(self, created_at: datetime, agent: MatchAgent) -> None:
        """Keep the latest label of an agent; take its version and evaluations from an older one if it lacks them."""
        previous = self.labels.get(agent.id)
        if previous is None:
            self.labels[agent.id] = created_at, agent
            return

        # The JSON breaks ties, so that the result does not depend on the order of the files.
        labels = sorted([(created_at, agent), previous], key=lambda label: (label[0], label[1].model_dump_json()))
        _, older = labels[0]
        newer_at, newer = labels[1]
        missing = {name: getattr(older, name) for name in ("version", "evaluations") if getattr(newer, name) is None}
        self.labels[agent.id] = newer_at, newer.model_copy(update=missing)


def _finish_order(match: StoredMatch, game: StoredGame) -> FinishOrder:
    players = [(number + game.rotation) % match.players for number in range(match.players)]
    agents = tuple(match.agents[player].id for player in players)
    return FinishOrder.from_ranks(agents, tuple(game.ranks[player] for player in players), players.index(game.winner))


def _game_digest(agents: tuple[str, ...], game: StoredGame) -> bytes:
    """Identify a game: the same decisions by the same agents are one game that was stored twice."""
    decisions = array("H", game.decisions).tobytes()
    return hashlib.blake2b(" ".join(agents).encode() + b"\n" + decisions, digest_size=GAME_DIGEST_BYTES).digest()


def _sum_by_agent(counts: Iterator[tuple[str, int]]) -> Counter[str]:
    total: Counter[str] = Counter()
    for name, count in counts:
        total[name] += count
    return total
