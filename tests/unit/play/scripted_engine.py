"""An engine whose opinion of each position is given by the test."""

from collections import defaultdict

from ringrift_core.game import Game
from ringrift_core.play.engine import PositionAnalysis
from tests.support.builders.positions import play

GAME = "hex8_2p"
TWO_TURNS = ("P 0,0 1", "M 0,0>1,0", "NL", "NT", "P 2,2 1", "M 2,2>3,1", "NL", "NT")


def game_after(plies):
    game = play(Game.start(GAME), *plies)
    game.advance()
    return game


class ScriptedEngine:
    """Positions without a script are even, and their first legal decision is the best."""

    def __init__(self):
        self._analyses = {}
        self._win_rates = {}
        self.budgets = []
        self.playouts = []

    def rate(self, plies, chance, *, best=None, priors=None, sims=None):
        """Set the first agent's win chance after `plies`, for searches of `sims` simulations or for all."""
        game = game_after(plies)
        decision = game.ids_of(best)[0] if best else game.legal_decisions()[0]
        prior_by_id = defaultdict(lambda: 0.5, {game.ids_of(ply)[0]: prior for ply, prior in (priors or {}).items()})
        values = (chance, 1 - chance)
        chances = {decision: values[game.player - 1]}
        self._analyses[game.row.tobytes(), sims] = PositionAnalysis(values, [decision], prior_by_id, chances)

    def rate_playouts(self, plies, *win_rates):
        """Set the mover's win rate in each round of playouts after `plies`."""
        self._win_rates[game_after(plies).hash()] = list(win_rates)

    def analyse(self, positions, sims):
        self.budgets.append(sims)
        for position in positions:
            state = position.state.tobytes()
            first = Game(position.board, position.variant, position.state, None).legal_decisions()[0]
            even = PositionAnalysis((0.5, 0.5), [first], defaultdict(lambda: 0.5), {first: 0.5})
            yield self._analyses.get((state, sims)) or self._analyses.get((state, None), even)

    def playout_win_rate(self, start, _agent, _level, games):
        self.playouts.append((start.plies[0], games))
        return self._win_rates.get(start.hash(), [0.5]).pop(0)
