"""Finds the offers for an entry of the plan, or says what its provider offers instead."""

import asyncio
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
