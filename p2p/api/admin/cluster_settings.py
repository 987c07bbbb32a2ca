"""Handlers that show and change the cluster-wide settings.

GET  /config/cluster
GET  /config/history
POST /admin/config         {"set": {"training.steps": 1500}, "unset": ["seed"]}
POST /admin/config/undo    {"undo": 7}
POST /admin/config/games   {"action": "pause", "game": "hex8_2p"}
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Protocol

from aiohttp import web

from managers.deciders.settings_changes import (
    drop_redundant,
    find_revision_to_undo,
    settings_patch_for_game,
    settings_patch_for_undo,
)
from managers.state.cluster_state import ClusterState
from managers.state.commands import ChangeSettings, CommandPayload
from managers.state.records.settings import ClusterSettings, SettingsChangeSource
from p2p.api.admin.run_control import ADMIN
from p2p.api.auth_middleware import PRINCIPAL
from p2p.api.leader_forwarder import FORWARDED_BY
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas import cluster_settings
from p2p.auth.principals import Principal
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import DEFAULT
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_catalog import all_settings
from ringrift_core.config.settings_patch import (
    SettingsPatch,
    Values,
    cluster_values,
    effective_values,
    explicitly_set_values,
    parse_patch,
    validate_patch,
)
from ringrift_core.game.config_key import ConfigKey

CONFLICT = "revision_conflict"

PatchPlanner = Callable[[ClusterSettings], SettingsPatch]


class StartupSettings(Protocol):
    """The cluster-wide values with which this node was started (p2p/node/settings_sync.py)."""

    explicit: Values
    ignored: Values | None


class SettingsApi:
    """The handlers of the settings routes."""

    def __init__(self, node: NodeFacade, local_values: StartupSettings) -> None:
        self._node = node
        self._local_values = local_values
        self._write_lock = asyncio.Lock()  # concurrent requests build on each other instead of conflicting

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {
            "GET /config/cluster": self._get_settings,
            "GET /config/history": self._get_history,
            "POST /admin/config": self._change_settings,
            "POST /admin/config/undo": self._undo_revision,
            "POST /admin/config/games": self._apply_game_action,
        }

    async def _get_settings(self, request: web.Request) -> web.Response:
        try:
            revision = _require_stored_settings(self._node.state).revision
            reason = ""
        except RequestError as error:
            revision = 0
            reason = str(error)

        ignored = self._local_values.ignored
        sources = self._node.setting_sources
        if request[PRINCIPAL] is Principal.VIEWER:  # sources name files on this machine
            sources = dict.fromkeys(explicitly_set_values(self._node.settings), "set")

        config = cluster_settings.ClusterConfig(
            revision=revision,
            writable=not reason,
            reason=reason,
            settings=_describe_settings(self._node.settings, sources),
            local=dict(self._local_values.explicit),
            ignored=None if ignored is None else tuple(ignored),
        )
        return json_response(config)

    async def _get_history(self, _request: web.Request) -> web.Response:
        stored_settings = self._node.state.settings or ClusterSettings()
        revisions = (
            cluster_settings.ConfigRevision(
                **dict(revision.origin),
                at=revision.at,
                reason=revision.reason,
                changes=_list_changes(revision.before, revision.after),
            )
            for revision in reversed(stored_settings.history)
        )
        return json_response(cluster_settings.ConfigHistory(revisions=tuple(revisions)))

    async def _change_settings(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, cluster_settings.ConfigChangeRequest)
        return await self.apply_change(
            request, body, lambda settings: parse_patch(settings.values, body.set, body.unset, prune=body.prune)
        )

    async def _undo_revision(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, cluster_settings.UndoRevisionRequest)
        number = find_revision_to_undo(_require_stored_settings(self._node.state)) if body.undo is None else body.undo
        if number is None:
            raise RequestError("the history has no change left to undo; to remove initial settings, use `config unset`")
        body = body.model_copy(update={"reason": body.reason or f"reverts revision {number}"})
        return await self.apply_change(
            request, body, lambda settings: settings_patch_for_undo(settings, number), SettingsChangeSource.UNDO
        )

    async def _apply_game_action(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, cluster_settings.GameListChangeRequest)
        game = str(ConfigKey.parse_typed(body.game))
        node = self._node
        return await self.apply_change(
            request, body, lambda _: settings_patch_for_game(node.settings, body.action, game)
        )

    async def apply_change(
        self,
        request: web.Request,
        body: cluster_settings.SettingsWriteBase,
        plan: PatchPlanner,
        source: SettingsChangeSource = SettingsChangeSource.SET,
        wrap: Callable[[ChangeSettings], CommandPayload] = lambda change: change,
    ) -> web.Response:
        """Validate and commit a change of the settings, and respond with what has changed.

        `plan` computes the change from the stored settings. `wrap` may embed the change in another command, so that
        both are committed together.
        """
        async with self._write_lock:
            settings = _require_stored_settings(self._node.state)
            if body.revision not in {None, settings.revision}:
                text = f"the settings are at revision {settings.revision}, not {body.revision}; review them and retry"
                raise RequestError(text, 409, code=CONFLICT)

            try:
                patch = validate_patch(settings.values, plan(settings))
            except ConfigError as error:
                raise RequestError(str(error)) from None
            if source is not SettingsChangeSource.UNDO:  # every undo is recorded, so that the next goes further back
                patch = drop_redundant(settings, patch)

            is_changed = patch != SettingsPatch() and not body.dry_run
            if is_changed:
                command = ChangeSettings(
                    expected=settings.revision,
                    values=dict(patch.values),
                    unset=patch.unset,
                    by=self._describe_author(request),
                    source=source,
                    reason=body.reason,
                )
                result = await self._node.local.write(wrap(command))
                if not result.accepted:
                    raise RequestError(f"nothing was changed: {result.reason}; try again", 409, code=CONFLICT)

        changes = _list_changes(settings.select_values((*patch.values, *patch.unset)), patch.values)
        revision = settings.revision + 1 if is_changed else settings.revision
        response = cluster_settings.ConfigChangeResult(
            changed=is_changed, revision=revision, dry_run=body.dry_run, changes=changes
        )
        return json_response(response)

    def _describe_author(self, request: web.Request) -> str:
        """Return the author of a change, for the history.

        All admins share one token, so the author is named after the node that received the request.
        """
        node = request.headers.get(FORWARDED_BY)
        return f"{ADMIN} at {node if node in self._node.state.members else self._node.local.name}"


def _require_stored_settings(state: ClusterState) -> ClusterSettings:
    if state.settings is None:
        raise RequestError("the leader has not stored the cluster's initial settings yet; try again", 503)
    return state.settings


def _describe_settings(
    settings: Settings, provenance: Mapping[str, str]
) -> tuple[cluster_settings.ClusterSetting, ...]:
    values = cluster_values(settings)
    explicit = explicitly_set_values(settings)
    defaults = effective_values({})
    return tuple(
        cluster_settings.ClusterSetting(
            key=key,
            value=values[key],
            default=defaults[key],
            is_set=key in explicit,
            source=provenance.get(key, DEFAULT),
            allowed=setting.allowed,
            meaning=setting.meaning,
            types=tuple(sorted(setting.types)),
            choices=setting.choices,
        )
        for key, setting in all_settings().items()
        if key in values
    )


def _list_changes(before: Values, after: Values) -> tuple[cluster_settings.SettingChange, ...]:
    old_values = effective_values(before)
    new_values = effective_values(after)
    return tuple(
        cluster_settings.SettingChange(
            key=key, before=old_values.get(key), after=new_values.get(key), is_set=key in after
        )
        for key in sorted({*before, *after})
    )
