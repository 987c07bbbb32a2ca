"""Webhook: posts JSON to one URL. The URL is a secret, so no result contains it."""

import asyncio
import hashlib
import re
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import unquote

import aiohttp

from managers.runtime.redaction import redact_text
from p2p.notify.schemas import WebhookDeliveryResult
from p2p.transport.client.errors import describe_connect_error
from p2p.transport.client.internet_proxy import find_proxy
from p2p.transport.tls.contexts import create_client_context

TIMEOUT_S = 10.0
REASON_BYTES_MAX = 8192
SECRET_CHARS_MIN = 6  # shorter parts of the URL, such as `api`, are not masked: they occur in ordinary words
SUCCESS = range(200, 300)


class Webhook:
    """One receiver of notifications."""

    def __init__(self, name: str, url: str) -> None:
        self.name = name
        self.digest = hashlib.sha256(url.encode()).hexdigest()[:16]
        self._url = url

    async def post(self, payload: Mapping[str, object]) -> WebhookDeliveryResult:
        """Post the payload once, without following redirects, and report the result."""
        delivered = False
        try:
            # aiohttp's default context would never see renewed CA certificates
            tls = await asyncio.to_thread(create_client_context) if self._url.lower().startswith("https") else True
            async with (
                aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=TIMEOUT_S)) as session,
                session.post(
                    self._url, json=payload, allow_redirects=False, ssl=tls, proxy=find_proxy(self._url)
                ) as response,
            ):
                delivered = response.status in SUCCESS
                detail = f"responded with status {response.status}"
                reason = "" if delivered else await self._read_reason(response)
                if reason:
                    detail += f": {reason}"
        except TimeoutError:
            detail = f"has not responded within {TIMEOUT_S:g} s"
        except aiohttp.ClientSSLError as error:
            detail = f"failed the TLS handshake: {self._redact(describe_connect_error(error.os_error))}"
        except aiohttp.ClientConnectorError as error:
            detail = f"cannot be reached: {describe_connect_error(error.os_error)}"
        except (aiohttp.ClientError, OSError, ValueError) as error:  # their messages may quote the URL
            detail = f"did not send a valid HTTP response ({type(error).__name__})"
        return WebhookDeliveryResult(receiver=self.name, delivered=delivered, detail=detail)

    async def _read_reason(self, response: aiohttp.ClientResponse) -> str:
        """Read and redact the beginning of a refusal's body, as far as it arrives."""
        body = b""
        with suppress(aiohttp.ClientError, TimeoutError):
            while part := await response.content.read(REASON_BYTES_MAX - len(body)):
                body += part
        return self._redact(body.decode(errors="replace")).strip()

    def _redact(self, text: str) -> str:
        """Mask the URL and its parts. Error pages quote it, and any part may be the secret."""
        parts = [part for part in re.split("[/?&=:@#]", self._url) if len(part) >= SECRET_CHARS_MIN]
        return redact_text(text, [self._url, *parts, *map(unquote, parts)])
