"""WarmStarter: lets a configuration without a net begin with the adapted champion of a related one.

The net is submitted like one from a user, so its gauntlet decides. Meanwhile, and if it fails, the
configuration begins as any other does.
"""

import logging
from contextlib import suppress

from managers.deciders.learning.starting_net import find_related_champion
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

POLL_S = 10.0

logger = logging.getLogger(__name__)


class WarmStarter:
    """Submits the first nets of configurations while this node leads."""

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
        self._tried = set[str]()  # games that were tried, so that a failure is not repeated for ever
        self._ready: dict[str, PromotionRequest] = {}  # requests by game, kept until the queue accepts them

    @property
    def service(self) -> Service:
        """The service that checks every POLL_S whether a configuration can begin with a net."""
        return Service(name="FIRST_NETS", run=self._poll_loop, progress_s=READ_S + 2 * POLL_S)

    async def _poll_loop(self, beat: Beat) -> None:
        await every(POLL_S, self.submit_initial_nets, timeout_s=2 * READ_S, beat=beat)

    async def submit_initial_nets(self) -> None:
        """Submit a net for each configuration that has had none, if a related one has a champion."""
        settings = self._settings.current
        if settings.selfplay.bootstrap == "none" or len(settings.games) == 1:
            return
        for game in settings.active_games:
            state = self._source.state
            if not self._leadership.is_leader or state.halt is not None:
                return
            related_champion = None if game in self._tried else find_related_champion(state, game)
            if related_champion is not None:
                self._tried.add(game)
                await self._adapt_champion(game, *related_champion)

        with suppress(BusyError):  # the next poll tries again
            for game, request in tuple(self._ready.items()):
                await self._promotion.submit(request)
                del self._ready[game]

    async def _adapt_champion(self, game: str, source_game: str, champion: str) -> None:
        key = ConfigKey.parse(game)
        try:
            net = await self._importer.adapt_to_game(champion, ConfigKey.parse(source_game), key)
        except RingriftError as error:
            logger.warning("%s cannot start from the champion of %s: %s", game, source_game, error)
            return
        self._ready[game] = PromotionRequest.from_key(key, model_path_for_digest(net.sha256))
        logger.info("%s will start from the champion of %s, provided that net passes its gauntlet", game, source_game)
