"""The players of difficulties 1 to 10. Run benchmarks/web_game_ladder.py whenever a net or a number here changes."""

from dataclasses import dataclass

from ringrift_core.players.difficulty_levels import CHAMPION
from ringrift_core.players.names import EXPERT_V1, NEWEST_EXPERT
from ringrift_core.serving.schemas import ServedPlayer


@dataclass(frozen=True, slots=True)
class TierNet:
    """The net that handles a request."""

    name: str  # CHAMPION, or the versioned name of a bundled net
    champion_sha256: str | None = None

    @property
    def model_id(self) -> str:
        """Its name in responses."""
        return self.name if self.champion_sha256 is None else f"{self.name}-{self.champion_sha256[:12]}"


@dataclass(frozen=True, slots=True)
class DifficultyTier:
    """How one difficulty plays."""

    temperature: float | None  # of the noise on the policy, which also varies the games of searches; None: random moves
    sims: int
    think_time_ms: int  # the game's figure for this difficulty; a busy server stops the search then
    considered: int = 1  # decisions at the root; with too many, a short search sees only one ply ahead
    finds_wins: bool = False  # tries all ways to finish the turn, on small boards with two players
    uses_champion: bool = False  # otherwise `expert-v1`, so that the strength does not change with a promotion

    @property
    def ai_type(self) -> str:
        """The game's name for this kind of player."""
        if self.temperature is None:
            return "random"
        return "gumbel_mcts" if self.sims else "policy_only"

    def choose_net(self, champion: ServedPlayer | None) -> TierNet:
        """The net of this tier in a game with this champion."""
        if champion is None or not self.uses_champion:
            return TierNet(EXPERT_V1)
        if champion.weaker_than_bundled:
            return TierNet(NEWEST_EXPERT)  # the champion may well be stronger than expert-v1
        return TierNet(CHAMPION, champion.sha256)


LADDER = {
    1: DifficultyTier(None, 0, 150),
    2: DifficultyTier(4.0, 0, 200),
    3: DifficultyTier(1.55, 0, 1800),
    4: DifficultyTier(1.3, 0, 2800),
    5: DifficultyTier(0.68, 0, 4000),
    6: DifficultyTier(0.5, 0, 5500),
    7: DifficultyTier(0.3, 6, 7500, considered=2),
    8: DifficultyTier(0.3, 10, 9600, considered=3),
    9: DifficultyTier(0.3, 64, 12_600, considered=8, finds_wins=True),
    10: DifficultyTier(0.3, 96, 16_000, considered=8, finds_wins=True, uses_champion=True),
}
EVALUATION_TIER = DifficultyTier(0.0, 16, 1000, uses_champion=True)  # the game may request one after every move
