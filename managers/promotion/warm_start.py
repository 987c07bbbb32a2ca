"""WarmStarter: gives configurations nets that they did not train, as starting_net.py decides.

The bundled net becomes champion without any games. The adapted champion of a related configuration is submitted like a
net from a user, so its gauntlet decides; learning continues meanwhile.
"""

import logging
from contextlib import suppress

from managers.deciders.learning import starting_net
from managers.deciders.learning.evaluation_budget import learning_owed_s
from managers.deciders.learning.promotion_controller import count_recent_promotions, passed_nets
from managers.promotion.manual_promotion import ManualPromotion
from managers.promotion.net_importer import READ_S, NetImporter, model_path_for_digest
from managers.promotion.records import PromotionRequest
from managers.runtime.every import every
from managers.runtime.live_settings import LiveSettings
from managers.runtime.service import Beat, Service
from managers.state.leadership_claim import Leadership
from managers.state.ports import BusyError, StateSource
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import list_rated_experts

POLL_S = 10.0

logger = logging.getLogger(__name__)


class WarmStarter:
    """Submits bundled and adapted nets while this node leads."""

    def __init__(
        self,
        settings: LiveSettings,
        importer: NetImporter,
        promotion: ManualPromotion,
        source: StateSource,
        leadership: Leadership,
    ) -> None:
        self._settings = settings
        self._importer = importer
        self._promotion = promotion
        self._source = source
        self._leadership = leadership
        # The latest champion that was adapted, by target and source game, so that a failure is not repeated for ever.
        self._tried: dict[tuple[str, str], str] = {}
        self._logged_warnings = set[str]()
        self._ready: dict[str, PromotionRequest] = {}  # requests by game, kept until the queue accepts them

    @property
    def service(self) -> Service:
        """The service that checks every POLL_S whether a configuration needs another net."""
        return Service(name="FIRST_NETS", run=self._poll_loop, progress_s=READ_S + 2 * POLL_S)

    async def _poll_loop(self, beat: Beat) -> None:
        await every(POLL_S, self.submit_initial_nets, timeout_s=2 * READ_S, beat=beat)

    async def submit_initial_nets(self) -> None:
        """Promote the bundled nets that are needed, and submit a related champion if one is promising."""
        settings = self._settings.current
        state = self._source.state
        if settings.selfplay.bootstrap == "none" or not self._leadership.is_leader or state.halt is not None:
            return

        for game in settings.active_games:
            if starting_net.needs_bundled_net(self._source.state, game, settings):
                await self._promote_bundled_net(game)
        if len(settings.games) > 1:
            await self._adapt_next_champion()
        with suppress(BusyError):  # the next poll tries again
            for game, request in tuple(self._ready.items()):
                await self._promotion.submit(request)
                del self._ready[game]

    async def _promote_bundled_net(self, game: str) -> None:
        learner = self._source.state.learner(game)
        name = list_rated_experts(game)[-1]
        try:
            net = await self._importer.register_bundled(ConfigKey.parse(game), name)
        except RingriftError as error:
            self._warn_once(f"{game} cannot start from the bundled net: {error}")
            return
        if net.sha256 != learner.champion and net.sha256 not in learner.blocked:
            await self._promotion.promote_bundled_net(learner, net, name)

    def _warn_once(self, message: str) -> None:
        if message not in self._logged_warnings:
            self._logged_warnings.add(message)
            logger.warning("%s", message)

    async def _adapt_next_champion(self) -> None:
        """Adapt at most one champion, because that takes a child process and some seconds."""
        for game in self._settings.current.active_games:
            if game in self._ready or not self._may_submit_related(game) or not self._has_time_for_gauntlet(game):
                continue
            for source_game, champion in starting_net.list_related_champions(self._source.state, game):
                if self._tried.get((game, source_game)) != champion:
                    self._tried[game, source_game] = champion
                    await self._adapt_champion(game, source_game, champion)
                    return

    def _may_submit_related(self, game: str) -> bool:
        """Whether the settings allow an adapted net. They are checked here, since submitted nets bypass them."""
        settings = self._settings.current
        state = self._source.state
        learner = state.learner(game)
        if not learner.has_learning_started:
            return settings.selfplay.bootstrap != "expert"

        promotion = settings.promotion
        daily_limit = promotion.max_promotions_per_day
        if daily_limit is not None and count_recent_promotions(learner, state.now) >= daily_limit:
            return False
        if state.jobs.active_for_game(game, "gauntlet") or passed_nets(learner):
            return False  # a promotion would cancel the adapted net's gauntlet
        return promotion.auto_promote and not promotion.skip_gauntlet

    def _has_time_for_gauntlet(self, game: str) -> bool:
        """Whether the budget for matches allows testing an adapted net now."""
        state = self._source.state
        latest = next(state.jobs.finished_for_game(game, "gauntlet"), None)
        # The loop's own gauntlet may start as soon as nothing is owed, so one attempt may follow it without waiting.
        follows_loop = latest is not None and latest.task.kind == "gauntlet" and not latest.task.form.asked
        return follows_loop or not learning_owed_s(state, self._settings.current, game, state.now)

    async def _adapt_champion(self, game: str, source_game: str, champion: str) -> None:
        key = ConfigKey.parse(game)
        try:
            net = await self._importer.adapt_to_game(champion, ConfigKey.parse(source_game), key)
        except RingriftError as error:
            logger.warning("%s cannot start from the champion of %s: %s", game, source_game, error)
            return
        self._ready[game] = PromotionRequest.from_key(key, model_path_for_digest(net.sha256))
        logger.info("%s will continue from the champion of %s if that net passes its gauntlet", game, source_game)
