"""Converts between shares of first places, odds and Elo, for gates, ratings and rollbacks.

A player among P - 1 equal opponents wins a share o / (o + P - 1) of the games, with odds o = 10^(elo / 400) against
each (Bradley-Terry; Plackett-Luce for three and four players). A loss of Elo divides the odds by a factor that is the
same for any P.
"""

import math

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError

ELO_SCALE = 400.0  # Elo points for odds of ten
ELO_PER_UNIT = ELO_SCALE / math.log(10)  # Elo points per natural unit of strength
PLAYERS = range(2, 5)


def elo_to_win_rate(elo: float, players: int = 2) -> float:
    """Expected share of first places of a player that is `elo` points above each of its `players` - 1 opponents."""
    odds: float = 10.0 ** (elo / ELO_SCALE)
    return odds / (odds + players - 1)


def win_rate_to_elo(share: float, players: int = 2) -> float:
    """The Elo difference to each opponent that corresponds to a share of first places in (0, 1)."""
    return ELO_SCALE * math.log10(share * (players - 1) / (1 - share))


def to_multiplayer_win_rate(share_of_two: float, players: int) -> float:
    """Convert a two-player share to the share among `players` at the same odds.

    Raises InvalidArgumentError outside (0, 1).
    """
    if players not in PLAYERS:
        raise InvalidArgumentError(f"a game must have 2 to 4 players, not {players}")
    if not 0 < share_of_two < 1:
        raise InvalidArgumentError(f"a threshold must be a share between 0 and 1, not {share_of_two}")
    return share_of_two / (share_of_two + (players - 1) * (1 - share_of_two))


def win_rate_after_drop(share: npt.ArrayLike, elo: npt.ArrayLike) -> npt.NDArray[np.float64]:
    """Return the win rate after a player with the win rate `share` loses `elo` points. Arrays are broadcast."""
    share = np.asarray(share, np.float64)
    odds = share / (1 - share) * 10.0 ** (-np.asarray(elo, np.float64) / ELO_SCALE)
    new_share: npt.NDArray[np.float64] = odds / (1 + odds)
    return new_share


# The largest Elo gap that a match can measure. Above an 85 % win rate, the result depends on how the weaker side loses
# rather than on the gap.
DISTANCE_MAX = win_rate_to_elo(0.85)
