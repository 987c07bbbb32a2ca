"""Builds a worker's ResolvedMoveRequest: which evaluator searches, and for how long. Loads no kernels."""

from typing import Literal

from pydantic import BaseModel

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.difficulty_levels import CHAMPION, LEVEL_SEARCH, LEVELS, find_level
from ringrift_core.players.ladder import EXPERT_ELOS, find_expert_line
from ringrift_core.players.names import EXPERT, EXPERT_V1, NET_SIMS, VERSIONED_EXPERTS
from ringrift_core.search.settings import NEWEST_SEARCH
from ringrift_core.serving.schemas import MS_MAX, GamePlayers, MoveRequest, ServedPlayer, UnservableRequestError

ANALYSIS_SIMS = 256  # default budget of an analysis
HEURISTIC = "heuristic"
CANCEL = "cancel"  # in place of a task: stops the request with the same number

WorkerTask = Literal["move", "analysis", "position", "web_game", "net"]  # "net": the content is the file of a champion


class ResolvedMoveRequest(BaseModel):
    """A move request with all defaults filled in."""

    form: MoveRequest  # the request as the caller sent it
    player: ServedPlayer
    evaluator: str  # CHAMPION, or a name for `load_evaluator`
    sims: int | None  # None: as many as fit into the time
    search: int = LEVEL_SEARCH  # the version of the search
    temperature: float | None = None  # the policy's temperature, for a level without a search
    until: float  # the search's deadline in time.monotonic(), which all processes of a machine share


def may_use_champion(request: MoveRequest) -> bool:
    """Whether the champion handles a request, if there is one."""
    return (request.level or request.player or CHAMPION) == CHAMPION


def resolve_move_spec(
    request: MoveRequest, task: WorkerTask, champion: ServedPlayer | None, now: float
) -> ResolvedMoveRequest:
    """Choose the player, budget and deadline of a request received at `now`.

    Raises RulesError or UnservableRequestError if the player is not available.
    """
    key = request.key
    deadline = now + (request.ms or MS_MAX) / 1000
    if request.level is not None and request.level != CHAMPION:
        level = find_level(key, request.level)
        player = ServedPlayer(name=level.name, elo=level.elo)
        temperature = None if level.sims else level.temperature
        return ResolvedMoveRequest(
            form=request, player=player, evaluator=EXPERT_V1, sims=level.sims, temperature=temperature, until=deadline
        )

    name = request.player
    player = _strongest_player(key, champion) if name is None else _player_by_name(name, key, champion)
    default_sims = ANALYSIS_SIMS if task == "analysis" else NET_SIMS
    sims = default_sims if request.sims is None and request.ms is None else request.sims
    search = request.search or NEWEST_SEARCH
    return ResolvedMoveRequest(
        form=request, player=player, evaluator=player.name, sims=sims, search=search, until=deadline
    )


def list_champion_and_levels(key: ConfigKey, champion: ServedPlayer | None) -> GamePlayers:
    """The champion and the levels of a game."""
    fixed_levels = (ServedPlayer(name=level.name, elo=level.elo) for level in LEVELS[str(key)])
    strongest = _strongest_player(key, champion).model_copy(update={"name": CHAMPION})
    return GamePlayers(champion=champion, levels=(*fixed_levels, strongest))


def _strongest_player(key: ConfigKey, champion: ServedPlayer | None) -> ServedPlayer:
    """Return the player of the level `champion`: the champion if there is one, or else the expert."""
    return champion or _player_by_name(EXPERT, key, None)


def _player_by_name(name: str, key: ConfigKey, champion: ServedPlayer | None) -> ServedPlayer:
    if name == HEURISTIC:
        return ServedPlayer(name=HEURISTIC)
    if name == EXPERT:
        return ServedPlayer(name=EXPERT, elo=EXPERT_ELOS[str(key)])
    if name in VERSIONED_EXPERTS:
        rated = find_expert_line(str(key), name)
        return ServedPlayer(name=name, elo=None if rated is None else rated.elo)
    if champion is None:
        raise UnservableRequestError(
            "no_champion", f"{key} has no champion here yet; omit player to get the strongest one available"
        )
    return champion
