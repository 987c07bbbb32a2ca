"""Plays many selfplay games in lockstep; a search finds each decision.

Each tick evaluates the positions that the searches wait for, in batches with at most one position per game. A game has
its own random generator, seeded with the run's seed and the game's number.
"""

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.play.recorder import GameRecorder
from ringrift_core.search.batched_search import RootResults, summarize_root
from ringrift_core.search.evaluator import Evaluator, Float32Array
from ringrift_core.search.factory import create_search
from ringrift_core.search.settings import AnySettings, GumbelSettings
from ringrift_core.search.win_finder import override_with_wins
from ringrift_core.selfplay.played_game import EXPLORED, FULL, OPENING, GameEnding, PlayedGame
from ringrift_core.selfplay.unfinished_games import placeholder_ending, replay_unfinished

LEARNER = 0  # The index of the net being trained in the table of players. Only its searches give policy targets.


@dataclass(frozen=True, slots=True)
class SelfplaySettings:
    """Settings of selfplay games."""

    sims: int = 16  # simulations of a full search
    cheap_sims: int = 4  # simulations of the other searches, which give no policy target
    full_share: float = 1.0  # share of decisions with a full search (playout-cap randomisation)
    opening_max: int = 6  # a game begins with between 0 and this many random decisions
    drawn_decisions: int = 20  # after the opening this many decisions are sampled from the policy target
    opponent_shares: tuple[float, ...] = ()  # shares of the games against players 1, 2, ... of the table
    search: AnySettings = field(default_factory=GumbelSettings)
    # Play a win within the turn when there is one. No job enables this, but shards from 0.3.0 may record it.
    find_wins: bool = False

    def __post_init__(self) -> None:
        """Raise InvalidArgumentError if a value is out of range."""
        if self.sims < 0 or self.cheap_sims < 0 or self.opening_max < 0 or self.drawn_decisions < 0:
            raise InvalidArgumentError(
                "the numbers of simulations, opening decisions and sampled decisions must not be negative"
            )
        if not 0 < self.full_share <= 1:
            raise InvalidArgumentError(
                f"the share of full searches must be above 0 and at most 1, not {self.full_share}"
            )
        if min(self.opponent_shares, default=0) < 0 or sum(self.opponent_shares) > 1:
            raise InvalidArgumentError("the shares of opponents must not be negative, and must add up to at most 1")

    def to_record(self) -> dict[str, object]:
        """Return the settings as stored in a shard's manifest, where search version 1 is not recorded."""
        return asdict(self) | ({} if self.search.VERSION == 1 else {"search_version": self.search.VERSION})


@dataclass(slots=True)
class ActiveGame:
    """A game that is being played."""

    number: int
    seed: int
    rng: np.random.Generator
    players: tuple[int, ...]  # by agent: index into the table of players
    opening: int  # random decisions left
    decisions: int = 0  # decisions played since the opening
    takeover: int = 0  # number of choices made before the current net and job took over
    full: bool = False  # the current search is a full one
    choices: list[int] = field(default_factory=list)
    flags: list[int] = field(default_factory=list)
    targets: list[Float32Array] = field(default_factory=list)
    values: list[Float32Array] = field(default_factory=list)
    surprise: list[float] = field(default_factory=list)

    @staticmethod
    def from_unfinished(game: PlayedGame) -> "ActiveGame":
        """Restore a game that an earlier job left unfinished. It plays no further random opening decisions."""
        return ActiveGame(
            number=game.number,
            seed=game.seed,
            rng=np.random.default_rng([game.seed, len(game.choices)]),
            players=game.players,
            opening=0,
            decisions=int(((game.flags & OPENING) == 0).sum()),
            takeover=len(game.choices),
            choices=game.choices.tolist(),
            flags=game.flags.tolist(),
            targets=list(game.targets),
            values=list(game.root_values),
            surprise=game.surprise.tolist(),
        )

    def record_choice(self, choice: int, flags: int) -> None:
        """Record a decision."""
        self.choices.append(choice)
        self.flags.append(flags)

    def to_played_game(self, ending: GameEnding) -> PlayedGame:
        """The record of the finished game."""
        return PlayedGame(
            choices=np.array(self.choices, np.uint16),
            flags=np.array(self.flags, np.uint8),
            targets=self.targets,
            root_values=np.array(self.values, np.float32).reshape(-1, len(self.players)),
            surprise=np.array(self.surprise, np.float32),
            players=self.players,
            seed=self.seed,
            number=self.number,
            ending=ending,
            takeover=self.takeover,
        )


@dataclass(slots=True)
class SelfplayCounts:
    """Totals since the start. The batch totals stop growing once there are no more games to start."""

    games: int = 0
    decisions: int = 0  # decisions that were found by a search
    samples: int = 0  # full searches by the learner
    simulations: int = 0
    distinct: int = 0  # distinct positions in the trees, summed over decisions
    batch_positions: int = 0
    batch_room: int = 0  # batch capacity: the games in play at the start of the tick, summed over the batches

    @property
    def batch_fill_ratio(self) -> float:
        """The mean share of the games in play that had a position in a batch; each model has its own batches."""
        return self.batch_positions / self.batch_room if self.batch_room else 0.0


class Selfplay:
    """Plays games of one configuration side by side in `slots` slots; `play` yields the finished ones.

    New games begin only while fewer than `playing_max` are in play, at first `slots`. It may be changed between two
    ticks of `play`; lowering it ends no game.
    """

    def __init__(
        self,
        key: ConfigKey,
        judges: Sequence[Evaluator],
        settings: SelfplaySettings,
        *,
        slots: int,
        seed: int,
        watch: GameRecorder | None = None,
    ) -> None:
        """Prepare the slots. No game starts before `play`.

        `judges` is the table of players: the learner, then one opponent for each entry of `opponent_shares`. `watch`
        records the games in slot 0, one after the other.
        """
        if len(judges) != 1 + len(settings.opponent_shares):
            raise InvalidArgumentError(
                f"each opponent share needs one opponent; got {len(settings.opponent_shares)} shares and "
                f"{len(judges) - 1} opponents"
            )

        self.playing_max = slots
        self.tally = SelfplayCounts()
        self._key = key
        self._evaluators = judges
        self._settings = settings
        self._seed = seed
        self._watch = watch

        self._batch = GameBatch.start(key, slots)
        self._fresh = self._batch.copy([0])
        self._games: list[ActiveGame | None] = [None] * slots
        self._searching = np.full(slots, -1)  # by slot: index of the player whose search is running, -1 for none
        self._first_evaluator = 0  # the learner's number in the search's cache, which keeps evaluators apart
        self.search = create_search(self._batch.board, key.players, slots, settings.search)

    def resume(self, games: Sequence[PlayedGame]) -> None:
        """Resume unfinished games, as many as there are slots; call it before `play`.

        Raises RulesError, and resumes none of them, if one of the games does not replay.
        """
        games = games[: len(self._games)]
        self._batch.assign(range(len(games)), replay_unfinished(self._fresh, games))
        for slot, game in enumerate(games):
            self._assign_slot(slot, ActiveGame.from_unfinished(game))

    def change(self, judges: Sequence[Evaluator]) -> None:
        """Continue all games with another table of players of the same length; call it between two ticks of `play`.

        Running searches start again, and evaluations by the previous players are no longer used.
        """
        self._first_evaluator += len(self._evaluators)
        self._evaluators = judges
        self._searching[:] = -1
        for game in filter(None, self._games):
            game.takeover = len(game.choices)
        if self._games[0] is not None:
            self._assign_slot(0, self._games[0])

    def unfinished(self) -> list[PlayedGame]:
        """Return the records so far of the games in play that have at least one policy target."""
        games = (game for game in self._games if game is not None and game.targets)
        return [game.to_played_game(placeholder_ending(self._key.players)) for game in games]

    def play(self, numbers: Iterator[int]) -> Iterator[list[PlayedGame]]:
        """Play the games with these numbers. After each tick, yield the games that have finished, often none."""
        idle_slots = [slot for slot, game in enumerate(self._games) if game is None][::-1]
        has_more_games = True
        while has_more_games or len(idle_slots) < len(self._games):
            # Fill free slots with new games.
            if self.playing_max < len(self._games):
                idle_slots.sort(reverse=True)  # the lowest slots begin first, so that slot 0 always has a game to watch
            while idle_slots and has_more_games and len(self._games) - len(idle_slots) < self.playing_max:
                number = next(numbers, None)
                if number is None:
                    has_more_games = False
                else:
                    self._start_game(idle_slots.pop(), number)
            games_in_play = len(self._games) - len(idle_slots)

            # Bring each game without a running search to its next search, or to its end.
            waiting = [slot for slot in np.flatnonzero(self._searching < 0).tolist() if self._games[slot] is not None]
            finished_slots = self._advance_to_next_search(np.array(waiting, np.int64))
            finished_games = self._finish_games(finished_slots)
            idle_slots += finished_slots

            # Evaluate one batch for each player, and play the decisions of the searches that finish.
            self._step_searches(in_play=games_in_play if has_more_games else 0)
            yield finished_games

    # ---- one tick ----

    def _advance_to_next_search(self, slots: IntArray) -> list[int]:
        """Advance games without a running search to their next search. Return the slots of finished games."""
        finished_slots: list[int] = []
        slots_to_search = []
        while len(slots):
            self._batch.advance(slots)  # plays forced decisions
            is_over = self._batch.are_over(slots)
            finished_slots += slots[is_over].tolist()
            slots = slots[~is_over]

            # Games in their opening play a random decision and go through the loop again.
            is_opening = np.array([self._game_in_slot(slot).opening > 0 for slot in slots.tolist()], bool)
            slots_to_search.append(slots[~is_opening])
            slots = slots[is_opening]
            self._play_openings(slots)

        if slots_to_search:
            self._start_searches(np.concatenate(slots_to_search))
        return finished_slots

    def _play_openings(self, slots: IntArray) -> None:
        """Play a uniformly random decision in each of these games."""
        if not len(slots):
            return
        legal = self._batch.legal(slots)
        choices = np.zeros(len(slots), np.int64)
        for i, slot in enumerate(slots):
            game = self._game_in_slot(slot)
            choices[i] = legal[i][game.rng.integers(len(legal[i]))]
            game.opening -= 1
            game.record_choice(int(choices[i]), OPENING)
        self._batch.apply(choices, slots)

    def _start_searches(self, slots: IntArray) -> None:
        """Start a search in each of these games, for the player who has to decide."""
        if not len(slots):
            return

        budgets = []
        seeds = []
        players = []
        for slot, agent in zip(slots.tolist(), self._batch.deciding_agents(slots).tolist(), strict=True):
            game = self._game_in_slot(slot)
            player = game.players[agent - 1]
            # Playout-cap randomisation applies only to the learner: opponents always search in full.
            game.full = game.rng.random() < self._settings.full_share or player != LEARNER
            budgets.append(self._settings.sims if game.full else self._settings.cheap_sims)
            seeds.append(int(game.rng.integers(1, LEHMER_MODULUS)))
            players.append(player)

        self._searching[slots] = players
        evaluators = self._first_evaluator + self._searching[slots]
        self.search.begin(slots, self._batch.states[slots], np.array(budgets), np.array(seeds), judges=evaluators)

    def _step_searches(self, *, in_play: int) -> None:
        """Run all searches up to their next evaluation, evaluate, and play the decisions of finished searches.

        `in_play` is the number of games in play, for `batch_fill_ratio`. With 0, these batches are not counted.
        """
        for player, evaluator in enumerate(self._evaluators):
            slots = np.flatnonzero(self._searching == player)
            if not len(slots):
                continue
            positions = self.search.collect_positions(slots)
            if len(positions):
                self.search.feed_evaluation(evaluator.evaluate(positions))
            if in_play:
                self.tally.batch_positions += len(positions)
                self.tally.batch_room += in_play
            self._play_search_results(self.search.finished(slots), learner=player == LEARNER)

    def _play_search_results(self, slots: IntArray, *, learner: bool) -> None:
        """Play and record the decisions of the finished searches in these slots."""
        if not len(slots):
            return

        roots = self.search.roots(slots)
        if self._settings.find_wins:
            roots = override_with_wins(roots, self._batch, slots)
        if self._watch is not None and slots[0] == 0:
            self._watch.record_search(summarize_root(self.search, roots, 0, 0))

        games = [self._game_in_slot(slot) for slot in slots.tolist()]
        self._batch.apply(np.array(self._choose_and_record(games, roots, learner=learner)), slots)
        self._searching[slots] = -1

        self.tally.decisions += len(slots)
        self.tally.simulations += int(roots.visits.sum())
        self.tally.distinct += int(roots.distinct.sum())

    def _choose_and_record(self, games: list[ActiveGame], roots: RootResults, *, learner: bool) -> list[int]:
        """Choose and record a decision in each game, and return their action ids."""
        drawn_decisions = self._settings.drawn_decisions
        best = roots.best.tolist()
        drawn = roots.drawn.tolist()
        surprise = roots.surprise.tolist()
        offsets = roots.legal.offsets.tolist()

        choices = []
        for i, game in enumerate(games):
            # Early decisions are sampled, so that the games differ. Later ones are the best that the search found.
            choice = drawn[i] if game.decisions < drawn_decisions else best[i]
            flags = EXPLORED if choice != best[i] else 0
            if game.full and learner:
                flags |= FULL
                game.targets.append(roots.target[offsets[i] : offsets[i + 1]])
                game.values.append(roots.values[i])
                game.surprise.append(max(0.0, surprise[i]))
                self.tally.samples += 1
            game.decisions += 1
            game.record_choice(choice, flags)
            choices.append(choice)
        return choices

    # ---- games ----

    def _start_game(self, slot: int, number: int) -> None:
        # The seed depends only on the run's seed and the game's number, so that any slot plays the same game.
        seed = int(np.random.SeedSequence([self._seed, number]).generate_state(1, np.uint64)[0])
        rng = np.random.default_rng(seed)

        # Against an opponent, the learner plays one random agent and the opponent plays all the others.
        players = [LEARNER] * self._key.players
        draw = rng.random()
        for opponent, share in enumerate(self._settings.opponent_shares, 1):
            if draw < share:
                players = [opponent] * self._key.players
                players[int(rng.integers(self._key.players))] = LEARNER
                break
            draw -= share

        opening = int(rng.integers(self._settings.opening_max + 1))
        self._assign_slot(slot, ActiveGame(number, seed, rng, tuple(players), opening))
        self._batch.assign([slot], self._fresh)

    def _assign_slot(self, slot: int, game: ActiveGame) -> None:
        self._games[slot] = game
        if self._watch is not None and slot == 0:
            self._watch.begin(game.players, game.choices)

    def _finish_games(self, slots: list[int]) -> list[PlayedGame]:
        """Free the slots of finished games, and return the records of those games."""
        endings = GameEnding.of(self._batch, slots) if slots else []
        games = [self._game_in_slot(slot).to_played_game(ending) for slot, ending in zip(slots, endings, strict=True)]
        for slot, game in zip(slots, games, strict=True):
            self._games[slot] = None
            if self._watch is not None and slot == 0:
                self._watch.finish_game(winner=game.ending.winner, reason=game.ending.reason, plies=game.ending.plies)
        self.tally.games += len(games)
        return games

    def _game_in_slot(self, slot: int) -> ActiveGame:
        game = self._games[slot]
        assert game is not None
        return game
