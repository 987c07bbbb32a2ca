"""How many games Selfplay has in play, and how it changes players."""

from collections.abc import Iterator
from itertools import count

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.search.evaluator import Evaluation, Positions, UniformEvaluator
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings


def test_playing_max_limits_the_games_in_play():
    """Raising it begins games at the next tick; lowering it ends none, but no new ones begin until it is reached."""
    settings = SelfplaySettings(sims=1, opening_max=0)
    selfplay = Selfplay(ConfigKey.parse("hex8_2p"), [UniformEvaluator()], settings, slots=6, seed=3)
    assert selfplay.playing_max == 6
    begun: list[int] = []

    def numbers() -> Iterator[int]:
        while True:
            begun.append(len(begun))
            yield begun[-1]

    play = selfplay.play(numbers())
    ended = 0
    for playing_max, ticks in ((2, 3), (5, 3), (1, 2000), (6, 3)):
        selfplay.playing_max = playing_max
        for _ in range(ticks):
            before, playing = len(begun), len(begun) - ended
            ended += len(next(play))
            assert len(begun) - before == max(0, playing_max - playing)
        assert len(begun) - ended <= playing_max
    assert ended > 10
    assert 0.9 < selfplay.tally.batch_fill_ratio <= 1


class Judge(UniformEvaluator):
    """Keeps the positions that it has judged."""

    def __init__(self) -> None:
        self.judged: list[bytes] = []

    def evaluate(self, positions: Positions) -> Evaluation:
        self.judged += [row.tobytes() for row in positions.states[positions.rows]]
        return super().evaluate(positions)


def test_other_players_continue_the_games_and_use_nothing_that_those_before_have_judged():
    first, second = Judge(), Judge()
    settings = SelfplaySettings(sims=4, opening_max=0)
    selfplay = Selfplay(ConfigKey.parse("hex8_2p"), [first], settings, slots=4, seed=3)
    play = selfplay.play(count())
    for _ in range(30):
        next(play)
    before, judged = selfplay.unfinished(), len(first.judged)
    selfplay.change([second])
    found = [game for _ in range(1000) for game in next(play)]
    assert len(first.judged) == judged
    assert first.judged[0] in second.judged, "the first position of all games"
    after = {game.number: game.choices.tolist() for game in found}
    assert len(before) == 4
    for game in before:
        assert after[game.number][: len(game.choices)] == game.choices.tolist()
