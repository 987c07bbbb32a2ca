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
        """The name of the net in responses."""
        return self.name if self.champion_sha256 is None else f"{self.name}-{self.champion_sha256[:12]}"


@dataclass(frozen=True, slots=True)
class DifficultyTier:
    """How one difficulty plays."""

    # Scale of the noise on the policy logits, with or without a search; None plays random moves.
    temperature: float | None
    sims: int
    think_time_ms: int  # the web game's time for this difficulty; a busy server stops the search then
    considered: int = 1  # root decisions to search; with too many, a short search sees only one ply ahead
    finds_wins: bool = False  # tries all ways to finish the turn, on small boards with two players
    uses_champion: bool = False  # otherwise `expert-v1`, so that the strength does not change with a promotion

    @property
    def ai_type(self) -> str:
        """The web game's name for this kind of player."""
        if self.temperature is None:
            return "random"
        return "gumbel_mcts" if self.sims else "policy_only"

    def choose_net(self, champion: ServedPlayer | None) -> TierNet:
        """Choose the net that this tier plays with, given the game's champion, if any."""
        if champion is None or not self.uses_champion:
            return TierNet(EXPERT_V1)
        if champion.weaker_than_bundled:
            return TierNet(NEWEST_EXPERT)  # rather than expert-v1, which may be even weaker than the champion
        return TierNet(CHAMPION, champion.sha256)


LADDER = {
    1: DifficultyTier(temperature=None, sims=0, think_time_ms=150),
    2: DifficultyTier(temperature=4.0, sims=0, think_time_ms=200),
    3: DifficultyTier(temperature=1.55, sims=0, think_time_ms=1800),
    4: DifficultyTier(temperature=1.3, sims=0, think_time_ms=2800),
    5: DifficultyTier(temperature=0.68, sims=0, think_time_ms=4000),
    6: DifficultyTier(temperature=0.5, sims=0, think_time_ms=5500),
    7: DifficultyTier(temperature=0.3, sims=6, think_time_ms=7500, considered=2),
    8: DifficultyTier(temperature=0.3, sims=10, think_time_ms=9600, considered=3),
    9: DifficultyTier(temperature=0.3, sims=64, think_time_ms=12_600, considered=8, finds_wins=True),
    10: DifficultyTier(
        temperature=0.3, sims=96, think_time_ms=16_000, considered=8, finds_wins=True, uses_champion=True
    ),
}
# The web game may request an evaluation after every move.
EVALUATION_TIER = DifficultyTier(temperature=0.0, sims=16, think_time_ms=1000, uses_champion=True)
