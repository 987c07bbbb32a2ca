"""Handlers that start, show, cancel and adopt experiments (docs/guide/training.md)."""

import asyncio
from collections.abc import Iterable
from functools import partial

from aiohttp import web

from managers.deciders.settings_changes import settings_patch_for_undo
from managers.experiments import schemas
from managers.experiments.arms import TESTABLE
from managers.experiments.planner import plan_experiment
from managers.experiments.report_builder import build_curves, build_report
from managers.state.cluster_state import ClusterState
from managers.state.commands import AddNet, AdoptVariant, CommandPayload, EndExperiment, StartExperiment
from managers.state.records.experiments import Experiment, ExperimentStatus
from managers.state.records.settings import SettingsChangeSource
from managers.state.records.tasks import TrialDesign
from p2p.api.admin.cluster_settings import SettingsApi
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.cluster_settings import SettingsWriteBase
from p2p.api.schemas.requests import EmptyBody
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_patch import SettingsPatch
from ringrift_core.errors import RulesError
from ringrift_core.game.config_key import ConfigKey


class ExperimentsApi:
    """The handlers of the experiment routes."""

    def __init__(self, node: NodeFacade, settings: SettingsApi) -> None:
        self._node = node
        self._settings = settings
        self._start_lock = asyncio.Lock()  # ensures that the newest experiment is the one that this request has started

    @property
    def handlers(self) -> Handlers:
        """The handlers, by route."""
        return {
            "GET /experiments": self._list_experiments,
            "GET /experiments/{id}": self._show_experiment,
            "GET /experiments/{id}/curves": self._show_curves,
            "POST /admin/experiments": self._start,
            "POST /admin/experiments/{id}/cancel": self._cancel,
            "POST /admin/experiments/{id}/adopt": self._adopt_variant,
            "POST /admin/experiments/{id}/undo": self._undo_adoption,
        }

    async def _list_experiments(self, _request: web.Request) -> web.Response:
        state = self._node.state
        newest_first = list(reversed(state.experiments.values()))
        reports: tuple[schemas.ExperimentReport, ...] = ()
        if newest_first:
            reports = await asyncio.to_thread(_build_reports, state, self._node.settings, newest_first)
        return json_response(schemas.ExperimentList(experiments=reports, testable=TESTABLE))

    async def _show_experiment(self, request: web.Request) -> web.Response:
        return json_response(await self._build_report(self._require_experiment(request)))

    async def _show_curves(self, request: web.Request) -> web.Response:
        return json_response(build_curves(self._require_experiment(request)))

    async def _start(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, schemas.ExperimentRequest)
        node = self._node

        async with self._start_lock:
            try:
                plan = await asyncio.to_thread(plan_experiment, body, node.state, node.settings, node.local.unfit_nodes)
            except (RulesError, ConfigError) as error:
                raise RequestError(str(error)) from None

            experiment = Experiment(id=0, plan=plan, created_at=node.clock())
            if not body.dry_run:
                await self._add_bundled_parent(body.parent, plan.design)
                await self._commit_or_refuse(StartExperiment(plan=plan))
                experiment = node.state.experiments[max(node.state.experiments)]
        return json_response(await self._build_report(experiment))

    async def _add_bundled_parent(self, parent: str | None, design: TrialDesign) -> None:
        """Add the parent net to the cluster's nets if it is missing there, because trials fetch it by digest."""
        if parent and design.runs[0].parent not in {None, *self._node.state.learner(design.game).nets}:
            net = await self._node.intake.register(parent, ConfigKey.parse(design.game))
            await self._commit_or_refuse(AddNet(game=design.game, **net.model_dump(exclude={"rules_digest"})))

    async def _cancel(self, request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        experiment = self._require_experiment(request)
        await self._commit_or_refuse(EndExperiment(experiment=experiment.id, status=ExperimentStatus.CANCELLED))
        return await self._show_experiment(request)

    async def _adopt_variant(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, schemas.AdoptRequest)
        experiment = self._require_experiment(request)
        variant = _choose_variant_to_adopt(await self._build_report(experiment), body)
        reason = f"adopted from experiment {experiment.id}"
        if variant.base_warning:
            reason += ", although the settings had changed since its start"
        return await self._settings.apply_change(
            request,
            SettingsWriteBase(reason=reason),
            lambda _: SettingsPatch(variant.settings),
            wrap=lambda change: AdoptVariant(experiment=experiment.id, variant=variant.number, change=change),
        )

    async def _undo_adoption(self, request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        experiment = self._require_experiment(request)
        if experiment.adopted is None or (await self._build_report(experiment)).adopted is None:
            raise RequestError(f"nothing to undo: no adopted settings of experiment {experiment.id} are in force", 409)
        body = SettingsWriteBase(reason=f"reverts the adoption of experiment {experiment.id}")
        plan = partial(settings_patch_for_undo, number=experiment.adopted.revision)
        return await self._settings.apply_change(request, body, plan, SettingsChangeSource.UNDO)

    def _require_experiment(self, request: web.Request) -> Experiment:
        id_text = request.match_info["id"]
        experiment = self._node.state.experiments.get(int(id_text)) if id_text.isdecimal() else None
        if experiment is None:
            raise RequestError(f"unknown experiment {id_text}; `ringrift experiment list` shows their numbers", 404)
        return experiment

    async def _build_report(self, experiment: Experiment) -> schemas.ExperimentReport:
        return (await asyncio.to_thread(_build_reports, self._node.state, self._node.settings, [experiment]))[0]

    async def _commit_or_refuse(self, command: CommandPayload) -> None:
        result = await self._node.local.write(command)
        if not result.accepted:
            raise RequestError(result.reason, 409)


def _build_reports(
    state: ClusterState, settings: Settings, experiments: Iterable[Experiment]
) -> tuple[schemas.ExperimentReport, ...]:
    return tuple(build_report(state, experiment, settings) for experiment in experiments)


def _choose_variant_to_adopt(report: schemas.ExperimentReport, request: schemas.AdoptRequest) -> schemas.VariantReport:
    if report.kind == "match":
        raise RequestError("a match has no settings to adopt; to use its winning net, run `ringrift promote`", 409)

    default = report.winner or (1 if len(report.variants) == 1 else None)
    number = default if request.variant is None else request.variant
    if number is None:
        raise RequestError(f"experiment {report.id} has no winner; use --variant and --force to adopt one anyway", 409)
    if not 1 <= number <= len(report.variants):
        raise RequestError(f"experiment {report.id} has no variant {number}")
    if report.adopted not in {None, number}:
        raise RequestError(f"variant {report.adopted} is adopted; undo that first", 409)

    variant = report.variants[number - 1]
    if variant.verdict != "better" and not request.force:
        raise RequestError(f"{variant.label} was not shown to be better; use --force to adopt it anyway", 409)
    if variant.outdated and not request.force:
        raise RequestError(f"{variant.text} Repeat the experiment, or use --force to adopt it anyway.", 409)
    return variant
