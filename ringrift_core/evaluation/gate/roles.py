"""The roles that opponents have in a gauntlet."""

from enum import StrEnum


class OpponentRole(StrEnum):
    """The opponents of a candidate, in the order in which it plays them."""

    RANDOM = "random"
    HEURISTIC = "heuristic"
    NO_SOLVER = "no_solver"  # the heuristic again, while the candidate searches without the turn solver
    NO_NET = "no_net"  # the candidate's own search with a uniform evaluator
    CHAMPION = "champion"
    ANCHOR = "anchor"  # the best net so far and other nets that were beaten before: one matchup each

    @property
    def label(self) -> str:
        """The opponent's name in a sentence."""
        return ABLATIONS.get(self, self.value)


# Matchups that take away one part of the player, with their labels. Only a first champion plays them.
ABLATIONS = {
    OpponentRole.NO_SOLVER: "heuristic with the solver off",
    OpponentRole.NO_NET: "the search without a net",
}
