"""What happens in a selfplay game between its searches."""

import math

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, play_forced_decisions
from ringrift_core.game.rules.jit import Table, kernel
from ringrift_core.selfplay.kernels.replay import EXPLORED, FULL, OPENING, write_ending
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.kernels import random_draws as draws
from ringrift_core.selfplay.slots.kernels.game_arrays import GameSlots


@kernel
def start_game(games: GameSlots, slot: int) -> None:
    """Set up the board, and draw the players and the length of the opening."""
    header = games.header[slot]
    seed = header[ga.SEED]
    for i in range(len(games.start)):
        games.states[slot][i] = games.start[i]
    header[ga.OPENING_LENGTH] = draws.draw_below(seed, 0, draws.OPENING_LENGTH, games.settings[ga.OPENING_MAX] + 1)

    opponent = ga.LEARNER
    draw = draws.draw_bits(seed, 0, draws.OPPONENT)
    for i in range(len(games.settings) - ga.OPPONENT_SHARES):
        share = games.settings[ga.OPPONENT_SHARES + i]
        if 0 <= draw < share:
            opponent = 1 + i
        draw -= share

    # Against an opponent, the learner plays one random agent and the opponent plays all the others.
    agents = games.start[at.SEATS]
    for agent in range(agents):
        header[ga.PLAYERS + agent] = opponent
    header[ga.PLAYERS + draws.draw_below(seed, 0, draws.LEARNER_AGENT, agents)] = ga.LEARNER
    header[ga.STAGE] = ga.BEFORE_SEARCH


@kernel
def play_choice(geometry: Table, games: GameSlots, slot: int, action: int, flags: int) -> None:
    """Record a decision, and carry it out."""
    header = games.header[slot]
    games.choices[slot][header[ga.CHOICE_COUNT]] = action
    games.flags[slot][header[ga.CHOICE_COUNT]] = flags
    header[ga.CHOICE_COUNT] += 1
    apply_action(geometry, games.states[slot], games.scratch[slot], games.legal[slot], action)


@kernel
def play_until_search(geometry: Table, games: GameSlots, slot: int) -> int:
    """Play forced decisions and the random opening. Return READY if a search is next, or else the slot's status."""
    header = games.header[slot]
    state = games.states[slot]
    while True:
        count = play_forced_decisions(geometry, state, games.scratch[slot], games.legal[slot])
        choice = header[ga.CHOICE_COUNT]
        if count == 0:
            write_ending(geometry, state, header[ga.ENDING :])
            return ga.FINISHED
        if choice == len(games.choices[slot]) or header[ga.ENTRY_COUNT] + count > len(games.targets[slot]):
            return ga.OUT_OF_SPACE
        if choice >= header[ga.OPENING_LENGTH]:
            header[ga.ROOT_COUNT] = count
            return ga.READY
        index = draws.draw_below(header[ga.SEED], choice, draws.OPENING_DECISION, count)
        play_choice(geometry, games, slot, games.legal[slot][index], OPENING)


@kernel
def choose_searcher(games: GameSlots, slot: int) -> None:
    """Find the player who has to decide, and draw whether its search gets the full budget."""
    header = games.header[slot]
    state = games.states[slot]
    player = header[ga.PLAYERS + state[at.AGENT + state[at.PLAYER]] - 1]
    # Playout-cap randomisation applies only to the learner: opponents always search in full.
    draw = draws.draw_bits(header[ga.SEED], header[ga.CHOICE_COUNT], draws.PLAYOUT_CAP)
    header[ga.IS_FULL] = int(draw < games.settings[ga.FULL_SHARE] or player != ga.LEARNER)
    header[ga.SEARCHER] = player


@kernel
def is_evaluation_finite(games: GameSlots, slot: int) -> bool:
    """Whether a slot's evaluation is free of infinities and NaNs, with which a search could leave its arrays."""
    total = 0.0
    for i in range(games.legal_counts[slot]):
        total += games.logits[slot][i]
    for seat in range(games.start[at.SEATS]):
        total += games.values[slot][seat]
    return math.isfinite(total)


@kernel
def play_search_result(geometry: Table, games: GameSlots, slot: int, result: tuple[float, int, int, int]) -> None:
    """Play the decision of a finished search, whose target already follows the others in the record."""
    surprise, best, drawn, distinct = result
    header = games.header[slot]
    totals = games.totals[slot]
    totals[ga.DECISIONS] += 1
    totals[ga.DISTINCT] += distinct
    for i in range(header[ga.ROOT_COUNT]):
        totals[ga.SIMULATIONS] += games.visits[slot][i]

    # Early decisions are sampled, so that the games differ. Later ones are the best that the search found.
    is_early = header[ga.CHOICE_COUNT] - header[ga.OPENING_LENGTH] < games.settings[ga.DRAWN_DECISIONS]
    action = drawn if is_early else best
    flags = EXPLORED if action != best else 0

    if header[ga.IS_FULL] == 1 and header[ga.SEARCHER] == ga.LEARNER:
        flags |= FULL
        sample = header[ga.SAMPLE_COUNT]
        games.policy_counts[slot][sample] = header[ga.ROOT_COUNT]
        games.surprise[slot][sample] = max(0.0, surprise)
        for agent in range(games.start[at.SEATS]):
            games.root_values[slot][sample][agent] = games.values[slot][agent]
        header[ga.SAMPLE_COUNT] += 1
        header[ga.ENTRY_COUNT] += header[ga.ROOT_COUNT]
        totals[ga.SAMPLES] += 1
    play_choice(geometry, games, slot, action, flags)
