"""The games of one configuration on one simulated machine: in play, finished, written and announced."""

from dataclasses import dataclass
from math import exp

from ringrift_core.selfplay.unfinished_games import AGE_MAX_S


@dataclass(slots=True)
class SelfplayOutput:
    """Work goes into the games in play first; it is lost with them if no job finishes them."""

    net: str = ""  # that played last
    sims: float = 0.0
    in_play: float = 0.0  # work in unfinished games, in whole games
    in_play_s: float = 0.0  # the machine-seconds that it took
    played_t: float = 0.0
    played_s: float = 0.0  # machine-seconds, ever
    finishing: float = 0.0  # finished games for each game of work, lately
    finished: float = 0.0  # games that are not in a shard yet
    finished_rows: float = 0.0
    finished_s: float = 0.0
    written: int = 0  # games, ever
    games: int = 0  # that may be counted, ever
    rows: int = 0
    newest_at: float = 0.0

    def play(self, t: float, work: float, machine_s: float, slots: float, rows_per_game: float) -> bool:
        """Compute `work` games' worth of moves, in `slots` games at a time, which are half played on average.

        Returns whether `finishing` has changed.
        """
        self.played_s += machine_s
        if t - self.played_t > AGE_MAX_S:
            self.in_play = self.in_play_s = 0.0
        total, total_s, half = self.in_play + work, self.in_play_s + machine_s, slots / 2
        self.in_play = half + (self.in_play - half) * exp(-work / half) if slots else 0.0
        self.in_play_s, self.played_t = total_s * self.in_play / total, t
        self.finished += total - self.in_play
        self.finished_rows += (total - self.in_play) * rows_per_game
        self.finished_s += total_s - self.in_play_s
        before, self.finishing = self.finishing, max(0.0, round((total - self.in_play) / work, 2))
        return self.finishing != before

    def take_finished(self) -> tuple[int, int, float]:
        """The games, rows and machine-seconds of the next shard; at least one game must be finished."""
        games = int(self.finished)
        rows, machine_s = int(self.finished_rows * games / self.finished), self.finished_s * games / self.finished
        self.finished -= games
        self.finished_rows -= rows
        self.finished_s -= machine_s
        self.written += games
        return games, rows, machine_s
