"""Keeps the champions up to date from the first of several sources that works, as the duty "following".

Whatever goes wrong, the last good champions keep playing. Another cluster is followed only if it has the same
champions, as after a restore: a node that has lost its data must not replace them with its first weak nets.
"""

import logging
import time
from collections.abc import Iterator, Sequence

from managers.runtime.condition import Condition, ConditionType
from managers.runtime.duties import DutyRegistry, DutySpec
from managers.state.ports import BusyError
from p2p.serve.champion_cache import ChampionCache
from p2p.serve.champion_sources import ChampionListing, ChampionUpdateError, ChampionUpstream
from p2p.transport.server.error_responses import RequestError
from ringrift_core.errors import StorageError

FOLLOWING = DutySpec(
    "following",
    ConditionType.FOLLOWING_STALLED,
    "Following the champions",
    "Check that the node or folder in --follow is available. The last good champions keep playing.",
)
DEADLINE_S = 60.0  # longer than the restart of a node
RETRY_S = 300.0  # delay before a refused net is fetched again; the cause may have been a lack of memory

logger = logging.getLogger(__name__)


class ChampionLoadError(ChampionUpdateError):
    """A champion has arrived but cannot be loaded, so another source would not help."""


class ChampionUpdater:
    """Loads new champions from the sources into the cache. Call `refresh` regularly."""

    def __init__(self, sources: Sequence[ChampionUpstream], champions: ChampionCache, duties: DutyRegistry) -> None:
        self._sources = list(sources)
        self._champions = champions
        self._duty = duties.register(FOLLOWING, DEADLINE_S)
        self._refused: dict[str, tuple[str, float, str]] = {}  # by game: digest, time of the next attempt, cause
        self.problem = ""  # why the latest attempt has failed, and the remedy
        self._has_listed = False

    async def refresh(self) -> None:
        """Load the champions that have changed. A source that fails is tried last from then on."""
        failures: list[tuple[str, ChampionUpdateError]] = []
        for source in tuple(self._sources):
            errors = await self._update_from_source(source)
            if errors:
                failures += [(source.name, error) for error in errors]
            else:
                failures = []  # one working source is enough
            # Stop if the source worked, or if only loading failed, which another source cannot fix.
            if all(isinstance(error, ChampionLoadError) for error in errors):
                break
            self._sources.append(self._sources.pop(0))

        problem = ""
        if failures:
            # Put errors with their own remedy first: they say more than a node that is merely down.
            failures.sort(key=lambda failure: not failure[1].remedy)
            cause = "; ".join(f"{name}: {error}" for name, error in failures)
            remedy = failures[0][1].remedy
            self._duty.record_failure(cause, remedy)
            problem = f"cannot follow {cause}. {remedy or FOLLOWING.remedy}"
        else:
            await self._champions.save()  # in case the cache folder was cleaned
            self._duty.record_success()

        if problem != self.problem:
            logger.warning("%s", problem or "the champions are up to date again")
        self.problem = problem
        self._has_listed = True

    def conditions(self) -> Iterator[Condition]:
        """Report sources that work but have no champion, such as a mistyped folder."""
        if self._has_listed and not self._champions.digests and not self.problem:
            yield Condition(
                type=ConditionType.NO_CHAMPION,
                message=f"There is no champion in {self._sources[0].name} yet, so the bundled nets are playing.",
                remedy="Wait for its first promotion, or check --follow.",
            )

    async def _update_from_source(self, source: ChampionUpstream) -> list[ChampionUpdateError]:
        """Update each game from a source, and return what has failed."""
        champions = self._champions
        errors = []
        try:
            listing = await source.list_champions()
            self._require_same_cluster(listing)
        except ChampionUpdateError as error:
            return [error]

        if listing.is_stale:
            remedy = "Run `ringrift doctor` on that node, or list more nodes in --follow."
            message = "it is cut off from its cluster, so its champions may be out of date"
            errors.append(ChampionUpdateError(message, remedy))
        elif missing := sorted(champions.digests.keys() - listing.digests.keys()):
            remedy = f"Restore the missing champion. To play without it, {self._how_to_reset_cache}"
            errors.append(ChampionUpdateError(f"it no longer has a champion of {', '.join(missing)}", remedy))
        elif listing.cluster_id:
            champions.cluster_id = listing.cluster_id

        previous_ratings = champions.ratings
        champions.add_ratings(listing.ratings)  # first, so that no request finds a weak champion without its rating
        for game, sha256 in listing.digests.items():
            current_sha256 = champions.digests.get(game)
            # A stale source may supply a missing champion, but never replaces one.
            if current_sha256 is None or (current_sha256 != sha256 and not listing.is_stale):
                try:
                    await self._replace_champion(source, game, sha256)
                except ChampionUpdateError as error:
                    errors.append(error)
        champions.prune_ratings()
        if champions.ratings != previous_ratings:
            await champions.save()
        return errors

    def _require_same_cluster(self, listing: ChampionListing) -> None:
        our_id = self._champions.cluster_id
        their_id = listing.cluster_id
        if (
            our_id
            and their_id
            and our_id != their_id
            and not self._champions.digests.items() <= listing.digests.items()
        ):
            raise ChampionUpdateError(
                f"it now belongs to another cluster ({their_id!a}, not {our_id!a}) that lacks this server's champions",
                f"Restore the cluster from its backup. To follow the new cluster instead, {self._how_to_reset_cache}",
            )

    @property
    def _how_to_reset_cache(self) -> str:
        return f"delete {self._champions.path} and restart the server."

    async def _replace_champion(self, source: ChampionUpstream, game: str, sha256: str) -> None:
        """Fetch and activate a champion. A net that a worker has refused is not fetched again for RETRY_S."""
        refused_sha256, retry_at, cause = self._refused.get(game, (None, 0.0, ""))
        if refused_sha256 != sha256 or time.monotonic() >= retry_at:
            file = await source.fetch(game, sha256)
            try:
                await self._champions.activate_champion(file)
            except (BusyError, StorageError) as error:
                remedy = "Check the load and the memory of this server."
                raise ChampionLoadError(f"no worker has loaded the new champion of {game}: {error}", remedy) from error
            except RequestError as error:
                cause = str(error)
                self._refused[game] = file.sha256, time.monotonic() + RETRY_S, cause
            else:
                if not self.problem:  # progress in one game must not hide that another game's champion is out of date
                    self._duty.record_progress()
                await self._champions.save()
                return
        raise ChampionLoadError(f"cannot use the new champion of {game}: {cause}", "Replace that net, or roll it back.")
