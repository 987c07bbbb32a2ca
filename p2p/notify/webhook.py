"""Webhook: posts JSON to one URL. The URL is a secret, so no result contains it."""

import asyncio
import hashlib
from collections.abc import Mapping

import aiohttp

from p2p.notify.schemas import WebhookDeliveryResult
from p2p.transport.client.errors import describe_connect_error
from p2p.transport.tls.contexts import create_client_context

TIMEOUT_S = 10.0
SUCCESS = range(200, 300)


class Webhook:
    """One receiver of notifications."""

    def __init__(self, name: str, url: str) -> None:
        self.name = name
        self.digest = hashlib.sha256(url.encode()).hexdigest()[:16]
        self._url = url

    async def post(self, payload: Mapping[str, object]) -> WebhookDeliveryResult:
        """Make one attempt; redirects are not followed."""
        delivered = False
        try:
            # aiohttp's default context would never see renewed CA certificates
            tls = await asyncio.to_thread(create_client_context) if self._url.lower().startswith("https") else True
            async with (
                aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=TIMEOUT_S)) as session,
                session.post(self._url, json=payload, allow_redirects=False, ssl=tls) as response,
            ):
                delivered, detail = response.status in SUCCESS, f"responded with status {response.status}"
        except TimeoutError:
            detail = f"has not responded within {TIMEOUT_S:g} s"
        except aiohttp.ClientSSLError:
            detail = "failed the TLS handshake, or has a certificate that this machine does not trust"
        except aiohttp.ClientConnectorError as error:
            detail = f"cannot be reached: {describe_connect_error(error.os_error)}"
        except (aiohttp.ClientError, OSError, ValueError) as error:  # their messages may quote the URL
            detail = f"did not send a valid HTTP response ({type(error).__name__})"
        return WebhookDeliveryResult(receiver=self.name, delivered=delivered, detail=detail)
