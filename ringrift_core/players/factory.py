"""Creates players and evaluators from the names in commands and job specs.

The name of an evaluator is `random`, `heuristic`, `expert`, `expert-vN`, `outsider` or the path of a checkpoint.
The name of a player is one of these, `greedy`, `beginner`, `casual`, a level such as `level:advanced`, a rung such as
`expert-v2-noise1`, or an evaluator followed by `:N` for a search with N simulations, `:0` for its policy alone, or
`:Ns` for a search of N seconds. Search options may follow (names.py). These searches have no exploration noise. torch
is imported only to load a checkpoint.
"""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players import baselines, names
from ringrift_core.players.baselines import Player
from ringrift_core.players.difficulty_levels import find_level
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.ladder import LADDER_SEARCH
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import EXPERT_V1, LEVEL_PREFIX, SIMS_MAX, format_search_options, parse_search_options
from ringrift_core.players.policy_player import create_level_player
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import Evaluator, NoisyEvaluator, UniformEvaluator, runs_on_gpu
from ringrift_core.search.settings import NEWEST_SEARCH, default_settings

if TYPE_CHECKING:
    from ringrift_core.nn.formats.checkpoint import Checkpoint

PLAYER_FACTORIES: dict[str, Callable[[np.random.Generator], Player]] = {
    "random": baselines.RandomPlayer,
    "greedy": baselines.GreedyPlayer,
    "beginner": partial(baselines.EpsilonGreedyPlayer, "beginner", 0.7),
    "casual": partial(baselines.EpsilonGreedyPlayer, "casual", 0.4),
    "heuristic": baselines.HeuristicPlayer,
}
NAME_MAX = 180  # maximum length of the name within a player's label
LABEL_MAX = 200  # maximum length of a whole label, which is the limit in stored matches
BATCH = 128  # positions per call, for evaluators whose best batch size is not measured


@dataclass(frozen=True, slots=True)
class NamedEvaluator:
    """An evaluator with its name and other facts that identify it."""

    name: str
    sha256: str  # digest of the checkpoint file, or of the behaviour of an evaluator without one
    evaluator: Evaluator
    batch: int  # positions per call with which it is fastest
    version: int | None = None  # the checkpoint's version; None without a net
    evaluations: int | None = None  # positions that nets evaluated in the selfplay that led to this net, if recorded

    @property
    def device_id(self) -> str:
        """The device that runs its net: "cpu" or the UUID of a GPU; "" before the first evaluation or without a net."""
        return getattr(self.evaluator, "computed_on", "")

    @property
    def on_gpu(self) -> bool:
        """Whether a GPU runs its net."""
        return runs_on_gpu(self.evaluator)


@dataclass(frozen=True, slots=True)
class Agent:
    """A participant in matches: its identity, and a function that creates players for it."""

    identity: MatchAgent
    player: Callable[[np.random.Generator], Player]  # creates a player that uses the given generator
    evaluator: NamedEvaluator | None = None  # the evaluator that all its players share, if they use one


def load_evaluator(name: str, key: ConfigKey, *, device: str = "auto", deterministic: bool = False) -> NamedEvaluator:
    """Create an evaluator by its name. Raises InvalidArgumentError or StorageError if that fails."""
    name = names.normalize_player_name(name)
    if name == "random":
        return NamedEvaluator("uniform", names.UNIFORM_DIGEST, UniformEvaluator(), BATCH)
    if name == "heuristic":
        return NamedEvaluator("heuristic-v1", names.HEURISTIC_V1_DIGEST, HeuristicEvaluator(), BATCH)

    checkpoint = load_named_checkpoint(name, key)

    from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator  # noqa: PLC0415

    evaluator = make_evaluator(checkpoint.net, choose_device(device), deterministic=deterministic)
    return name_net_evaluator(name, checkpoint, evaluator, evaluator.batch)


def load_move_evaluator(name: str, key: ConfigKey, device: str = "cpu") -> NamedEvaluator:
    """Load an evaluator for moves that a person waits for. A frozen net stays in fp32, so that it keeps its moves."""
    loaded = load_evaluator(name, key, device=device, deterministic=True)
    is_frozen = names.normalize_player_name(name) in {*names.VERSIONED_EXPERTS, names.OUTSIDER}
    if loaded.version is not None and not is_frozen:
        from ringrift_core.nn.autotune.inference_settings import use_move_precision  # noqa: PLC0415

        use_move_precision(loaded.evaluator)
    return loaded


def _explain_unknown_net(name: str) -> str:
    if name in names.BUILT_IN_PLAYERS or name == "human":
        return f"{name} cannot be used here; choose random, heuristic, expert or the path of a net (.pth)"
    similar = get_close_matches(name, [*names.BUILT_IN_PLAYERS, *names.EXPERTS], n=1)
    advice = (
        f"did you mean {similar[0]}?" if similar else "choose random, heuristic, expert or the path of a net (.pth)"
    )
    return f"unknown player {name!r}; {advice}"


def load_named_checkpoint(name: str, key: ConfigKey) -> "Checkpoint":
    """Load an expert by its name, or another net by its path. Raises InvalidArgumentError or StorageError."""
    if name == names.OUTSIDER and not Path(name).is_file():
        return _load_outsider(key)
    path = names.expert_net_path(key, name) if name in names.EXPERTS else Path(name)
    if not path.suffix and not path.exists():
        raise InvalidArgumentError(_explain_unknown_net(name))
    if name not in names.EXPERTS:
        names.require_net_file(path)

    from ringrift_core.nn.formats.checkpoint import load_checkpoint  # noqa: PLC0415 - torch takes seconds to import

    return load_checkpoint(path, key)


def _load_outsider(key: ConfigKey) -> "Checkpoint":
    from ringrift_core.nn.formats.checkpoint import load_checkpoint  # noqa: PLC0415 - torch takes seconds to import
    from ringrift_core.nn.weight_transfer import adapt_net_to_game  # noqa: PLC0415

    checkpoint = load_checkpoint(names.outsider_net_path(key))
    return replace(checkpoint, net=adapt_net_to_game(checkpoint.net, key))


def name_net_evaluator(name: str, checkpoint: "Checkpoint", evaluator: Evaluator, batch: int) -> NamedEvaluator:
    """Identify an evaluator by the checkpoint that it runs, which `load_named_checkpoint` has loaded for `name`."""
    header = checkpoint.head
    label = name if name in {*names.EXPERTS, names.OUTSIDER} else f"{Path(name).stem} v{header.version}"
    recorded_count = header.data.get("evaluations")
    evaluations = recorded_count if type(recorded_count) is int and recorded_count >= 0 else None
    return NamedEvaluator(label, checkpoint.sha256, evaluator, batch, header.version, evaluations)


def build_player(text: str, key: ConfigKey, rng: np.random.Generator) -> Player:
    """Create the player `NAME[:SIMS]` or `NAME:SECONDSs`. Raises InvalidArgumentError or StorageError on failure."""
    return build_player_and_evaluator(text, key, rng)[0]


def build_player_and_evaluator(
    text: str, key: ConfigKey, rng: np.random.Generator
) -> tuple[Player, NamedEvaluator | None]:
    """Create a player as `build_player` does, and return it with its evaluator, if it has one."""
    name, effort, options = names.parse_player(text)
    if not isinstance(effort, float):
        agent = load_agent(text, key)
        return agent.player(rng), agent.evaluator
    loaded_evaluator = _load_searchable_evaluator(name, key)
    label = _player_label(loaded_evaluator, f"{effort:g}s", options)
    settings = parse_search_options(options)
    player = SearchPlayer(label, loaded_evaluator.evaluator, SIMS_MAX, rng, settings, seconds=effort)
    return player, loaded_evaluator


def load_agent(
    text: str,
    key: ConfigKey,
    *,
    net_sims: int = names.NET_SIMS,
    search: int = NEWEST_SEARCH,
    drawn_turns: int = 0,
    device: str = "auto",
    deterministic: bool = False,
) -> Agent:
    """Create the agent `NAME[:SIMS]`. Raises InvalidArgumentError or StorageError if that fails.

    `net_sims` and `search` are the defaults for the number of simulations and the search version. In the first
    `drawn_turns` turns of a game, players with an evaluator sample their decisions instead of taking the best, so that
    experiments get different games from one opening. The agent's identity does not record `drawn_turns`.
    """
    name, sims, options = names.parse_player(text)
    if isinstance(sims, float):
        raise InvalidArgumentError(
            f"{text!r}: with a time per move, a player's strength depends on the machine; use :SIMS instead"
        )

    # Players of a fixed strength.
    if sims is None and name.startswith(LEVEL_PREFIX):
        expert = load_evaluator(EXPERT_V1, key, device=device, deterministic=deterministic)
        return _create_level_agent(name, key, expert)
    if sims is None and name in names.NOISY_EXPERTS:
        expert = load_evaluator(names.EXPERT_V2, key, device=device, deterministic=deterministic)
        return _create_noisy_agent(name, expert)
    if sims is None and name in names.BUILT_IN_PLAYERS:
        built_in = names.BUILT_IN_PLAYERS[name]
        return Agent(MatchAgent(name=built_in.label, sha256=built_in.sha256, sims=None), PLAYER_FACTORIES[name])

    # Any other name is that of an evaluator, which plays with a search or by its policy alone.
    loaded_evaluator = _load_searchable_evaluator(name, key, device=device, deterministic=deterministic)
    budget = net_sims if sims is None else sims
    label = _player_label(loaded_evaluator, str(budget), options)
    settings = parse_search_options(options, search)

    def player(rng: np.random.Generator) -> Player:
        if budget == 0:
            return baselines.ArgmaxPolicyPlayer(label, loaded_evaluator.evaluator, rng, drawn_turns)
        return SearchPlayer(label, loaded_evaluator.evaluator, budget, rng, settings, drawn_turns)

    identity = MatchAgent(
        name=label,
        sha256=loaded_evaluator.sha256,
        sims=budget,
        version=loaded_evaluator.version,
        evaluations=loaded_evaluator.evaluations,
    )
    if budget:
        identity = identity.model_copy(update={"search": settings.VERSION, "options": format_search_options(settings)})
    return Agent(identity, player, loaded_evaluator)


def with_search(agent: Agent, identity: MatchAgent) -> Agent:
    """Return an agent that shares the evaluator of `agent`, but has the budget and settings of `identity`."""
    if identity == agent.identity or agent.evaluator is None or not identity.sims:
        return agent
    settings = parse_search_options(identity.options, identity.search)
    player = partial(SearchPlayer, identity.name, agent.evaluator.evaluator, identity.sims, settings=settings)
    return Agent(identity, player, agent.evaluator)


def _player_label(loaded_evaluator: NamedEvaluator, effort: str, options: tuple[str, ...]) -> str:
    return ":".join([loaded_evaluator.name[:NAME_MAX], effort, *options])[:LABEL_MAX]


def _create_level_agent(name: str, key: ConfigKey, expert: NamedEvaluator) -> Agent:
    level = find_level(key, name.removeprefix(LEVEL_PREFIX))
    sha256 = hashlib.sha256(f"{expert.sha256} {level.temperature} {level.sims}".encode()).hexdigest()
    player = partial(create_level_player, level, expert.evaluator)
    return Agent(MatchAgent(name=name, sha256=sha256, sims=None), player, expert)


def _create_noisy_agent(name: str, expert: NamedEvaluator) -> Agent:
    """Create an agent that imitates a weak net: it runs the full search, but on noisy evaluations."""
    sigma = names.NOISY_EXPERTS[name]

    def player(rng: np.random.Generator) -> Player:
        evaluator = NoisyEvaluator(expert.evaluator, sigma, rng)
        return SearchPlayer(name, evaluator, names.NET_SIMS, rng, default_settings(LADDER_SEARCH))

    sha256 = hashlib.sha256(f"{expert.sha256} noise {sigma}".encode()).hexdigest()
    return Agent(MatchAgent(name=name, sha256=sha256, sims=None), player, expert)


def _load_searchable_evaluator(
    name: str, key: ConfigKey, *, device: str = "auto", deterministic: bool = False
) -> NamedEvaluator:
    if name.startswith(LEVEL_PREFIX):
        raise InvalidArgumentError(f"{name} has a fixed strength; {EXPERT_V1}:16 is the same net with 16 simulations")
    if name in names.NOISY_EXPERTS:
        raise InvalidArgumentError(f"{name} has a fixed strength; {names.EXPERT_V2} is the same net without noise")
    if name in names.BUILT_IN_PLAYERS.keys() - {"random", "heuristic"}:
        raise InvalidArgumentError(
            f"{name} has no search, so it takes no number of simulations; use a player that does, such as heuristic:64"
        )
    return load_evaluator(name, key, device=device, deterministic=deterministic)
