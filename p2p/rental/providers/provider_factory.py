"""Opens accounts with providers of rented machines, by the names that settings use."""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager

from managers.rental.provider import Provider
from p2p.auth.token_credentials import SecretToken
from p2p.rental.providers import runpod, vast
from p2p.rental.providers.api_client import ProviderClient

URLS: Mapping[str, str] = {vast.NAME: vast.URL, runpod.NAME: runpod.URL}


@asynccontextmanager
async def open_provider_client(
    provider: str, key: SecretToken, clock: Callable[[], float], url: str = ""
) -> AsyncIterator[Provider]:
    """Open an account with one of the providers in URLS, until the block ends.

    `clock` returns unix seconds. `url` replaces the address of the provider's API.
    """
    spacing_s = runpod.PAUSE_S if provider == runpod.NAME else 0.0  # Vast.ai limits each endpoint instead
    async with ProviderClient(provider, url or URLS[provider], key, spacing_s=spacing_s) as calls:
        yield vast.VastProvider(calls) if provider == vast.NAME else runpod.RunpodProvider(calls, clock)
