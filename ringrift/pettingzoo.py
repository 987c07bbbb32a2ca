"""RingRift as a PettingZoo AEC environment, with the conventions of PettingZoo's classic board games."""

import operator
from copy import deepcopy
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.search.evaluator import Positions

try:
    from gymnasium import spaces
    from pettingzoo import AECEnv
    from pettingzoo.utils.wrappers import OrderEnforcingWrapper
except ModuleNotFoundError as error:
    message = f"{error.name} is not installed; install RingRift's `pettingzoo` extra, or run: pip install pettingzoo"
    raise ModuleNotFoundError(message, name=error.name) from error

PLANES = (*GameBatch.CELL_FIELDS, *GameBatch.GLOBAL_FIELDS, "observer", "on_board")
"""The channels of an observation. Seats are relative to the player to move; `observer` is the observing agent's."""

Observation = dict[str, npt.NDArray[Any]]


def env(game: str = "hex8_2p", render_mode: str | None = None) -> AECEnv[str, Observation, int | None]:
    """Return the environment of a game, wrapped so that calls before `reset` raise an error."""
    return _CopyableWrapper(RingRiftEnv(game, render_mode))


class _CopyableWrapper(OrderEnforcingWrapper[str, Observation, int | None]):
    """A wrapper whose copies are independent. A shallow copy of PettingZoo's own wrapper would share the game."""

    def __copy__(self) -> Self:
        return deepcopy(self)

    def __str__(self) -> str:
        return str(self.env)


class RingRiftEnv(AECEnv[str, Observation, int | None]):
    """One step is one decision, so an agent may act several times in a row. Forced decisions are played automatically.

    An agent keeps its name when the players swap sides. The winner gets a reward of 1, and the others share -1.
    """

    metadata = {"name": "ringrift_v0", "render_modes": ["ansi", "human"], "is_parallelizable": False}  # noqa: RUF012

    def __init__(self, game: str = "hex8_2p", render_mode: str | None = None) -> None:
        if render_mode not in {None, *self.metadata["render_modes"]}:
            raise InvalidArgumentError(f"unknown render mode {render_mode!r}; choose ansi or human")
        self.render_mode = render_mode
        self.game = Game.start(ConfigKey.parse_typed(game))
        board = self.game.board
        self._encoder = PositionEncoder(board, version=1)  # the raw fields only
        self._x, self._y = (np.array(board.cells) - np.min(board.cells)).T
        self._shape = (int(self._x.max()) + 1, int(self._y.max()) + 1, len(PLANES))

        self.possible_agents = [f"player_{number}" for number in range(self.game.variant.players)]
        self.action_spaces: dict[str, spaces.Space[Any]] = {
            agent: spaces.Discrete(board.actions.size) for agent in self.possible_agents
        }
        self.observation_spaces: dict[str, spaces.Space[Any]] = {
            agent: spaces.Dict(
                observation=spaces.Box(0, np.iinfo(np.int16).max, self._shape, np.int16),
                action_mask=spaces.Box(0, 1, (board.actions.size,), np.int8),
            )
            for agent in self.possible_agents
        }

    def __copy__(self) -> Self:
        """Return an independent environment in the same state."""
        return deepcopy(self)

    def observation_space(self, agent: str) -> spaces.Space[Any]:
        """Return the space of an agent's observations.

        `observation` is [x, y, PLANES], and zero off the board. `action_mask` is 1 for each legal action.
        """
        return self.observation_spaces[agent]

    def action_space(self, agent: str) -> spaces.Space[Any]:
        """Return the action ids of the board (docs/formats/actions.md)."""
        return self.action_spaces[agent]

    def reset(self, seed: int | None = None, options: dict[str, Any] | None = None) -> None:  # noqa: ARG002
        """Start a new game. The rules involve no chance, so the seed has no effect."""
        self.game = Game.start(self.game.config_key)
        self.agents = list(self.possible_agents)
        self.rewards = dict.fromkeys(self.agents, 0.0)
        self._cumulative_rewards = dict.fromkeys(self.agents, 0.0)
        self.terminations = dict.fromkeys(self.agents, False)
        self.truncations = dict.fromkeys(self.agents, False)
        self.infos = {agent: {} for agent in self.agents}
        self._advance_to_choice()

    def step(self, action: int | None) -> None:
        """Play an action. An illegal one raises InvalidArgumentError and changes nothing."""
        if self.terminations[self.agent_selection] or self.truncations[self.agent_selection]:
            self._was_dead_step(action)
            return
        if action is None:
            raise InvalidArgumentError(f"{self.agent_selection} must act; None is valid only after the game has ended")
        self.game.decide(operator.index(action))
        self._advance_to_choice()
        if outcome := self.game.outcome:
            self.rewards = dict.fromkeys(self.agents, -1 / (len(self.agents) - 1))
            self.rewards[self.possible_agents[outcome.winner_agent - 1]] = 1.0
            self.terminations = dict.fromkeys(self.agents, True)
            self._accumulate_rewards()

    def observe(self, agent: str) -> Observation:
        """Return the position as an agent sees it. The mask is empty unless that agent is to move."""
        game = self.game
        players = len(self.possible_agents)
        # Unlike GameBatch.observe, the encoder starts no threads, so vector environments can fork this process.
        no_actions = RaggedIds(np.zeros(0, np.uint16), np.zeros(2, np.int64))
        fields = self._encoder.encode(Positions(game.board, players, game.row[None], np.zeros(1, np.int64), no_actions))
        agent_number = self.possible_agents.index(agent) + 1
        seat = game.agent_of_seat.index(agent_number) + 1

        # Each cell gets its own fields, then the global fields, `observer` and `on_board`.
        planes = np.zeros(self._shape, np.int16)
        split = len(GameBatch.CELL_FIELDS)
        planes[self._x, self._y, :split] = fields["cells"][0].T
        planes[self._x, self._y, split:] = [*fields["globals"][0], (seat - game.player) % players, 1]

        mask = np.zeros(game.board.actions.size, np.int8)
        if seat == game.player:
            mask[game.legal_decisions()] = 1
        return {"observation": planes, "action_mask": mask}

    def render(self) -> str | None:
        """Return the board as text; in the mode "human", print it."""
        if self.render_mode != "human":
            return self.game.text()
        print(self.game.text())  # noqa: T201
        return None

    def close(self) -> None:
        """There is nothing to release."""

    def _advance_to_choice(self) -> None:
        self.game.advance()
        agent_number = self.game.agent_of_seat[self.game.player - 1]
        self.agent_selection = self.possible_agents[agent_number - 1]
        if self.render_mode == "human":
            self.render()
