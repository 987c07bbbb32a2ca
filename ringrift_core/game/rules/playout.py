"""Random play: whole games by uniformly random legal decisions, for benchmarks, digests and tests."""

import numba

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel

LEHMER_MODULUS = 2147483647  # the minimal standard generator: exact in 64-bit integers everywhere
LEHMER_FACTOR = 48271


@kernel
def next_random(value: int) -> int:
    """Next value of the generator, 1 .. modulus - 1."""
    return value * LEHMER_FACTOR % LEHMER_MODULUS


@kernel
def play_random_game(geometry: Table, state: Words, scratch: Words, out: Words, value: int, plies: int) -> int:
    """Play random decisions until the game ends or `plies` plies are complete; return the generator's value."""
    while state[at.PLY] < plies:
        count = list_legal(geometry, state, scratch, out)
        if count == 0:
            break
        value = next_random(value)
        apply_action(geometry, state, scratch, out, out[value * count // LEHMER_MODULUS])
    return value


@entry("g states states lists longs int", parallel=True)
def play_random(geometry: Table, states: Rows, scratch: Rows, out: Rows, values: Words, plies: int) -> None:
    """Continue every game with random decisions. `values` [batch] holds the state of each game's generator.

    A chunk of consecutive games is one parallel task, and has one row of `scratch` and of `out`.
    """
    chunks = len(scratch)
    batch = len(states)
    for chunk in numba.prange(chunks):
        for i in range(chunk * batch // chunks, (chunk + 1) * batch // chunks):
            values[i] = play_random_game(geometry, states[i], scratch[chunk], out[chunk], values[i], plies)
