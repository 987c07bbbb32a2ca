"""The players of difficulties 1 to 10. Run benchmarks/web_game_ladder.py whenever a net or a number here changes."""

from dataclasses import dataclass, replace

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.players.difficulty_levels import CHAMPION
from ringrift_core.players.ladder import list_rated_experts
from ringrift_core.players.names import EXPERT, EXPERT_V1
from ringrift_core.serving.schemas import SIMS_MAX, ServedPlayer

CHECK_SHARE = 0.25  # of a tier's `think_time_ms`


@dataclass(frozen=True, slots=True)
class TierNet:
    """The net that handles a request."""

    name: str  # CHAMPION, or the name of a bundled net
    champion_sha256: str | None = None
    bundled_name: str | None = None  # set if the champion is an untouched bundled net

    def model_id(self, key: ConfigKey) -> str:
        """The name of the net in responses. `expert` is named after the version that brought the game's net."""
        if self.champion_sha256 is not None:
            return self.bundled_name or f"{self.name}-{self.champion_sha256[:12]}"
        return list_rated_experts(str(key))[-1] if self.name == EXPERT else self.name


@dataclass(frozen=True, slots=True)
class DifficultyTier:
    """How one difficulty plays."""

    # Scale of the noise on the policy logits, with or without a search; None plays random moves.
    temperature: float | None
    sims: int
    think_time_ms: int  # the time that the web game allows for a response
    considered: int = 1  # root decisions that a fixed tier searches; with too many, it sees only one ply ahead
    # A top tier uses the best net and the newest search. The others have a fixed strength, so they use `expert-v1`.
    is_top: bool = False
    search_share: float = 1.0  # the share of `think_time_ms` after which the search is cut short
    checked_replies: int = 0  # positions that the check for winning replies may solve (reply_check.py)

    @property
    def check_s(self) -> float:
        """The time that the check for winning replies may take after the search's deadline."""
        return CHECK_SHARE * self.think_time_ms / 1000

    @property
    def search_s(self) -> float:
        """The time from the arrival of a request until its search is cut short."""
        return self.search_share * self.think_time_ms / 1000

    @property
    def ai_type(self) -> str:
        """The web game's name for this kind of player."""
        if self.temperature is None:
            return "random"
        return "gumbel_mcts" if self.sims else "policy_only"

    def choose_net(self, champion: ServedPlayer | None) -> TierNet:
        """Choose the net that this tier plays with, given the game's champion, if any."""
        if not self.is_top:
            return TierNet(EXPERT_V1)
        if champion is None or not may_replace_bundled_net(champion):
            return TierNet(EXPERT)
        return TierNet(CHAMPION, champion.sha256, champion.bundled_name)


def may_replace_bundled_net(rating: PlayerRating) -> bool:
    """Whether the top difficulties use a champion: it is rated or approved, and not known to be weaker."""
    is_known = rating.vs_bundled is not None or rating.approved_by is not None
    return is_known and not rating.weaker_than_bundled


_TOP = DifficultyTier(temperature=0.0, sims=0, think_time_ms=0, is_top=True, checked_replies=20_000)
LADDER = {
    1: DifficultyTier(temperature=None, sims=0, think_time_ms=150),
    2: DifficultyTier(temperature=4.0, sims=0, think_time_ms=200),
    3: DifficultyTier(temperature=1.55, sims=0, think_time_ms=1800),
    4: DifficultyTier(temperature=1.3, sims=0, think_time_ms=2800),
    5: DifficultyTier(temperature=0.68, sims=0, think_time_ms=4000),
    6: DifficultyTier(temperature=0.5, sims=0, think_time_ms=5500),
    7: DifficultyTier(temperature=0.3, sims=6, think_time_ms=7500, considered=2),
    8: DifficultyTier(temperature=0.3, sims=10, think_time_ms=9600, considered=3),
    # A person waits for two or more searches in each turn, and a busy server needs time in reserve.
    9: replace(_TOP, sims=128, think_time_ms=12_600, search_share=1 / 3),
    10: replace(_TOP, sims=SIMS_MAX, think_time_ms=16_000, search_share=1 / 2),
}
# The web game may request an evaluation after every move.
EVALUATION_TIER = DifficultyTier(temperature=0.0, sims=16, think_time_ms=1000, is_top=True)
