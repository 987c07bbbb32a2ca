"""What the server process and a worker exchange for a request of the web game, as JSON."""

from msgspec import Struct

from ringrift_core.serving.web_game.difficulty_ladder import TierNet
from ringrift_core.serving.web_game.request_schemas import GameState, Move, MoveValidationRequest, WebMoveRequest


class SearchTask(Struct, frozen=True, tag=True):
    """A task that needs a net."""

    net: TierNet
    deadline: float  # in time.monotonic(), which all processes of a machine share


class ChooseMove(SearchTask, frozen=True):
    """Choose a move."""

    request: WebMoveRequest


class EvaluatePosition(SearchTask, frozen=True):
    """Estimate each seat's win probability."""

    state: GameState


class ValidateMove(Struct, frozen=True, tag=True):
    """Check whether a move is legal."""

    request: MoveValidationRequest


WebTask = ChooseMove | EvaluatePosition | ValidateMove


class WebTaskResult(Struct, frozen=True):
    """The result of any task."""

    chances: tuple[float, ...] = ()  # win probability by seat
    move: Move | None = None
    sims: int = 0
    violation: str | None = None  # why the move is illegal
    has_searched: bool = False
    is_search_cut_short: bool = False
    is_check_cut_short: bool = False  # a check of the turn that the search intends
