"""GameResumeTracker: when the training of each game last resumed, so that a pause is not mistaken for a standstill."""

from collections.abc import Iterable, Mapping

from managers.state.cluster_state import ClusterState

SUSPENDED_S = 600.0  # without an update; a running node rebuilds its status at least once a minute
GAME_SETTINGS = frozenset({"games", "paused_games"})


class GameResumeTracker:
    """Notices pauses of games, halts of the cluster and sleep of this machine. Times are unix seconds."""

    def __init__(self) -> None:
        self._resumed_at: dict[str, float] = {}
        self._updated_at: float | None = None

    def update(self, state: ClusterState, active_games: Iterable[str], now: float) -> Mapping[str, float]:
        """Return when each active game resumed; games without a known pause are left out."""
        resumed_at = now
        if self._updated_at is None:  # only the history of settings tells of pauses before this node started
            history = () if state.settings is None else state.settings.history
            changes = (revision.at for revision in history if GAME_SETTINGS & {*revision.before, *revision.after})
            resumed_at = max(changes, default=0.0)
        elif state.halt is not None or now - self._updated_at > SUSPENDED_S:
            self._resumed_at = {}
        self._resumed_at = {game: self._resumed_at.get(game, resumed_at) for game in active_games}
        self._updated_at = now
        return {game: at for game, at in self._resumed_at.items() if at}
