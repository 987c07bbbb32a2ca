"""Finds the offers for the entries of a plan, or says what their providers offer instead."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from difflib import get_close_matches

from managers.rental.offer_ranking import MatchedOffer
from managers.rental.provider import TUNNEL_PORTS_MIN, OfferSearchCriteria, Provider, ProviderError
from managers.rental.typed_replace import replace
from managers.state.printable_line import one_line
from p2p.rental.providers.gpu_names import normalize_gpu_name
from ringrift_core.config.rental_section import MachineRequest

ANY_PRICE = 1000.0  # dollars per hour
NAMES_MAX = 6
EXPLAIN_S = 30.0
# Vast.ai allows 20,000 rows of search results a day. With this time per row, ten hours take 3,600 of them.
REUSE_S_PER_OFFER = 10.0
EXPLANATION_S = 3600.0  # why a plan has no offers is searched for this rarely, since wider searches return many rows

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Search:
    """The result of searching one provider for all its entries of a plan."""

    at: float
    found_count: int
    remaining: list[MatchedOffer] = field(default_factory=list)  # those that have not been ordered

    def is_outdated(self, now: float) -> bool:
        is_used_up = 2 * len(self.remaining) <= self.found_count
        return is_used_up or not 0 <= now - self.at < REUSE_S_PER_OFFER * self.found_count


class OfferCache:
    """The offers for a plan. They are reused for a time that grows with their number, or until half were ordered."""

    def __init__(self, providers: Mapping[str, Provider], clock: Callable[[], float]) -> None:
        self._providers = providers
        self._clock = clock
        self._requests: Sequence[MachineRequest] = ()
        self._uses_tunnels = False
        self._searches: dict[str, _Search] = {}  # by provider
        self._explanation: tuple[float, str] | None = None  # with its time

    async def fetch(self, requests: Sequence[MachineRequest], *, uses_tunnels: bool) -> tuple[list[MatchedOffer], str]:
        """Return the offers for these entries, and the error of a search that has failed, or ""."""
        if (requests, uses_tunnels) != (self._requests, self._uses_tunnels):
            self._requests = requests
            self._uses_tunnels = uses_tunnels
            self._searches = {}
            self._explanation = None
        error = ""
        for name in self._providers.keys() & {request.provider for request in requests}:
            if name not in self._searches or self._searches[name].is_outdated(self._clock()):
                error = await self._search(name) or error
        return [choice for name in sorted(self._searches) for choice in self._searches[name].remaining], error

    def discard(self, choice: MatchedOffer) -> None:
        """Forget an offer that was rented or refused."""
        self._searches[choice.request.provider].remaining.remove(choice)

    async def explain_no_offers(self) -> str:
        """Explain how the entries' price limits or GPU names leave them without offers."""
        if self._explanation is None or self._clock() - self._explanation[0] >= EXPLANATION_S:
            causes = [
                await explain_no_offers(self._providers[request.provider], request, uses_tunnels=self._uses_tunnels)
                for request in self._requests
                if request.provider in self._providers
            ]
            self._explanation = self._clock(), "; ".join(filter(None, causes))
        return self._explanation[1]

    async def _search(self, name: str) -> str:
        """Replace a provider's offers, and return the error or "". If no entry gets any, the earlier ones stay."""
        offers = list[MatchedOffer]()
        message = ""
        for request in (request for request in self._requests if request.provider == name):
            try:
                offers += await fetch_offers(self._providers[name], request, uses_tunnels=self._uses_tunnels)
            except ProviderError as error:
                message = f"cannot list offers from {name}: {error}"
                logger.warning("%s", message)
        if offers or not message:
            self._searches[name] = _Search(self._clock(), len(offers), offers)
        return message


async def fetch_offers(
    provider: Provider, request: MachineRequest, *, uses_tunnels: bool = False
) -> list[MatchedOffer]:
    """The offers for an entry of the plan; ProviderError if they cannot be read."""
    search = OfferSearchCriteria(
        gpu=request.gpu,
        gpus=request.gpus,
        disk_gb=request.disk_gb,
        spot=request.spot,
        dollars_per_hour_max=request.max_dollars_per_hour,
        cores_min=request.gpus * request.min_cores_per_gpu,
        mapped_ports_min=TUNNEL_PORTS_MIN if uses_tunnels else 0,
    )
    return [MatchedOffer(request, offer) for offer in await provider.search_offers(search)]


async def explain_no_offers(provider: Provider, request: MachineRequest, *, uses_tunnels: bool = False) -> str:
    """Explain how an entry's price limit or GPU name leaves it without offers. Return "" if neither is the cause."""
    try:
        async with asyncio.timeout(EXPLAIN_S):
            return one_line(await _describe_wider_search(provider, request, uses_tunnels=uses_tunnels))
    except (ProviderError, TimeoutError) as error:
        return f"cannot list the other offers of {request.provider}: {str(error) or 'no response'}"


async def _describe_wider_search(provider: Provider, request: MachineRequest, *, uses_tunnels: bool) -> str:
    any_price = replace(request, max_dollars_per_hour=ANY_PRICE)
    if choices := await fetch_offers(provider, any_price, uses_tunnels=uses_tunnels):
        price = min(choice.offer.dollars_per_hour for choice in choices)
        cheapest = f"the cheapest {request.gpu or 'machine'} at {request.provider}"
        return f"{cheapest} costs {price:.3f} dollars an hour; max_dollars_per_hour is {request.max_dollars_per_hour:g}"
    if not request.gpu:
        return ""

    any_gpu = replace(any_price, gpu="")
    if choices := await fetch_offers(provider, any_gpu, uses_tunnels=uses_tunnels):
        names = {choice.offer.gpu for choice in choices}
        nearest = get_close_matches(normalize_gpu_name(request.gpu), names, NAMES_MAX, cutoff=0)
        return f"{request.provider} has no suitable {request.gpu!r} now; it offers {', '.join(nearest)}"
    return ""
