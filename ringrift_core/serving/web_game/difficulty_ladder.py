"""The players of difficulties 1 to 10. Run benchmarks/web_game_ladder.py whenever a net or a number here changes."""

from dataclasses import dataclass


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
