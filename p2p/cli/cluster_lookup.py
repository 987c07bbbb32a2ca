"""ClusterLookup: the games and nets of the cluster that a command addresses, running or stopped."""

import json
import os
from functools import cached_property
from pathlib import Path
from typing import Any

from managers.files.data_folders import is_data_dir
from managers.machine.node_folder import NodeFolder
from managers.promotion.net_resolver import UnknownNetError, bundled_net_name, resolve_net, split_player
from managers.report.learning.listings import MODELS_MAX, list_model_rows
from managers.report.learning.records import ModelRow
from managers.runtime.live_settings import resolve_settings
from managers.state.cluster_state import ClusterState
from p2p.api.schemas.responses import ModelsResponse
from p2p.cli.shared_options import resolve_game
from p2p.cli.stored_node import peek_stored_state
from p2p.cli.target_node import NodeTarget, call_node, parse_response
from p2p.client.nets import NetClient, build_models_path
from p2p.transport.client.errors import NodeNotRunningError
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import BUILT_IN_PLAYERS, NAMED_PLAYER, expert_net_path, normalize_player_name
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.model_files import ModelFiles


class ClusterLookup:
    """Reads each fact when it is first needed: from the node if that is running, and else from its folder."""

    def __init__(self, node: NodeTarget, settings: Settings | None = None) -> None:
        """Prepare the lookup. The command's own `settings` apply if the cluster has stored none."""
        self.node = node
        self._folder = NodeFolder(node.data_dir.absolute())
        self._settings = settings or Settings()

    @cached_property
    def games(self) -> tuple[str, ...]:
        """The games that the cluster trains."""
        if self._status is not None:
            return tuple(row["game"] for row in self._status["games"])
        settings = resolve_settings(self._settings, self._state)
        # If neither the cluster nor the command sets the games, use those that the state has a learner for.
        if self._state.settings is None and settings.games == Settings().games:
            return tuple(self._state.learners) or settings.games
        return settings.games

    @cached_property
    def nets(self) -> tuple[ModelRow, ...]:
        """The nets of all games. A running node may leave out old ones that have no name and were never champion."""
        if self._status is not None:
            return parse_response(ModelsResponse, call_node(self.node, "/models")).models
        return list_model_rows(self._state, ModelRegistry(self._folder.models), tuple(self._state.learners))

    @property
    def is_stopped(self) -> bool:
        """Whether the folder has the state of a node that is not running."""
        return self._status is None and is_data_dir(self._folder.root)

    @property
    def games_with_champion(self) -> tuple[str, ...]:
        """The games that have a champion, including those that are no longer trained."""
        games = {net.game for net in self.nets if net.role == "champion"}
        if self._status is not None:
            games.update(self._status.get("champions", ()))
        return tuple(sorted(games))

    def choose_game(self, game: str | None, board_type: str | None = None, num_players: int | None = None) -> ConfigKey:
        """Return the game that the options name, filling in missing options from the cluster's games.

        Raises InvalidArgumentError if several games fit and none is the default.
        """
        default_key = ConfigKey.parse(resolve_game(game, board_type, num_players))
        if game is not None or (board_type is not None and num_players is not None):
            return default_key

        keys = [key for key in map(ConfigKey.parse, self.games) if num_players in {None, key.players}]
        keys = [key for key in keys if board_type is None or key.board_type == default_key.board_type]
        if not keys or default_key in keys:
            return default_key
        if len(keys) > 1:
            raise InvalidArgumentError(f"the cluster trains {', '.join(map(str, keys))}; choose one with --game")
        return keys[0]

    def find_net(self, typed: str, game: str | None = None) -> ModelRow:
        """Find the net that a user's text means, in one game or in all. Raises the errors of `resolve_net`."""
        nets = self.nets
        if self._status is not None and len(nets) >= MODELS_MAX:
            nets = parse_response(ModelsResponse, call_node(self.node, build_models_path(game, typed))).models
        return resolve_net([net for net in nets if game in {None, net.game}], typed, self.games)

    def find_bundled_file(self, typed: str, game: str | None) -> Path | None:
        """Return the file of the bundled net that a text means, if any."""
        name = bundled_net_name(self.nets, typed)
        return None if name is None else expert_net_path(self.choose_game(game), name)

    def fetch_file(self, net: ModelRow) -> Path:
        """Return the file of a net in the node's folder. A running node fetches it if necessary."""
        path = self._folder.net(net.sha256)
        if not path.exists():
            if self._status is None:
                raise StorageError(f"{net.sha256[:16]} is not in this folder; start the node, so that it can fetch it")
            NetClient(self.node.client).fetch_to_node(net.sha256)
        return path

    def read_stored_net(self, net: ModelRow) -> bytes:
        """Return the content of a net in the node's folder. Raises StorageError if it is missing or damaged."""
        self.fetch_file(net)
        return ModelFiles(self._folder.models).read_blob(net.sha256)

    def localize_player(self, typed: str, game: str) -> str:
        """Replace the name of a cluster's net in a player's text with its file. Any other text stays unchanged."""
        name, _search = split_player((), typed)
        if os.path.isfile(name) or normalize_player_name(name) in BUILT_IN_PLAYERS:
            return typed
        name, search = split_player(self.nets, typed)
        if bundled_net_name(self.nets, name):
            return typed
        try:
            return f"{self.fetch_file(self.find_net(name, game))}{search}"
        except UnknownNetError:
            if Path(name).suffix or NAMED_PLAYER.fullmatch(normalize_player_name(name)):
                return typed
            raise

    @cached_property
    def _status(self) -> Any:  # noqa: ANN401 - JSON of any release; None if the node is stopped
        try:
            return json.loads(call_node(self.node, "/status"))
        except NodeNotRunningError:
            if self.node.http is not None:
                raise
            return None

    @cached_property
    def _state(self) -> ClusterState:
        return peek_stored_state(self._folder) if is_data_dir(self._folder.root) else ClusterState()
