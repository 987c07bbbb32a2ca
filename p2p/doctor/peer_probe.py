"""Probes of other nodes: whether they can be reached and respond to `/health`, their clocks, and their clusters."""

import asyncio
import json
import ssl
from collections.abc import Callable, Sequence
from email.utils import parsedate_to_datetime

import aiohttp
from pydantic import TypeAdapter, ValidationError

from managers.state.printable_line import one_line
from managers.state.records.settings import SettingValues
from p2p.api.schemas.cluster_settings import ConfigResponse
from p2p.doctor.facts import PeerFacts
from p2p.membership.join.bootstrap import NodeInfo
from p2p.transport.client.errors import describe_connect_error, parse_error_body
from p2p.transport.client.http_client import HttpClient
from ringrift_core.config.settings_patch import (
    Values,
    describe_differences,
    find_overridden_values,
    flatten_cluster_values,
)

CONCURRENT_MAX = 16  # peers that are probed at once
PEERS_MAX = 256
RESPONSE_S = 10.0
SILENT = f"no answer in {RESPONSE_S:g} s"
LIMITS = aiohttp.ClientTimeout(total=RESPONSE_S, sock_connect=5.0)
RESPONSE_BYTES_MAX = 64 << 10
HALF_SECOND = 0.5  # the Date header is truncated to whole seconds, so this is its mean error


def probe_peers(
    addresses: Sequence[str],
    now_s: Callable[[], float],
    *,
    tls: ssl.SSLContext | None = None,
    token: str | None = None,
    explicit: Values | None = None,
) -> tuple[PeerFacts, ...]:
    """Collect facts about the nodes at some addresses.

    `now_s` returns this machine's time in Unix seconds. Without `tls`, requests use plain HTTP. Except on loopback,
    nodes reveal their cluster only to a caller with the cluster `token`. `explicit` holds the cluster-wide settings of
    a new node, which are compared with those of the peers.
    """
    unique_addresses = tuple(dict.fromkeys(addresses))[:PEERS_MAX]
    return asyncio.run(_probe_concurrently(unique_addresses, now_s, tls, token, explicit))


async def _probe_concurrently(
    addresses: Sequence[str],
    now_s: Callable[[], float],
    tls: ssl.SSLContext | None,
    token: str | None,
    explicit: Values | None,
) -> tuple[PeerFacts, ...]:
    slots = asyncio.Semaphore(CONCURRENT_MAX)

    async def probe_peer(http: HttpClient, address: str) -> PeerFacts:
        async with slots:
            facts = await probe_peer_health(http, address, now_s)
            if not facts.health:
                return facts

            try:
                facts = facts.model_copy(update={"cluster": await fetch_cluster_id(http, address, token)})
                conflict = await diff_settings_with_peer(http, address, token, explicit) if explicit else ""
            except TimeoutError:
                return facts.model_copy(update={"timed_out": True})
            return facts.model_copy(update={"settings_conflict": conflict})

    async with HttpClient(tls) as http:
        return tuple(await asyncio.gather(*(probe_peer(http, address) for address in addresses)))


async def probe_peer_health(http: HttpClient, address: str, now_s: Callable[[], float]) -> PeerFacts:
    """Fetch the health of one node, and compare its clock with ours."""
    facts = PeerFacts(address=address)
    sent_at = now_s()
    try:
        async with await http.send_streaming("GET", address, "/health", limits=LIMITS) as response:
            round_trip_midpoint = (sent_at + now_s()) / 2
            date = response.headers.get("Date", "")
            content = await _read_body(response)
    except aiohttp.ClientConnectorCertificateError as error:
        return facts.model_copy(update={"connects": True, "trouble": describe_connect_error(error.certificate_error)})
    except aiohttp.ClientConnectorError as error:
        is_tls_error = isinstance(error.os_error, ssl.SSLError)
        return facts.model_copy(update={"connects": is_tls_error, "trouble": describe_connect_error(error.os_error)})
    except ValueError:
        return facts.model_copy(update={"trouble": "it is not in the form HOST:PORT"})
    except TimeoutError:
        return facts.model_copy(update={"trouble": SILENT})
    except (aiohttp.ClientError, OSError) as error:
        message = str(error) or type(error).__name__
        if isinstance(error, aiohttp.ServerDisconnectedError) and http.tls is None:
            message = "it closed the connection; it may expect https"
        return facts.model_copy(update={"connects": True, "trouble": message})

    health = _parse_health_status(content)
    invalid_response_text = f"/health returned status {response.status}, but not a valid RingRift response"
    problem = "" if health else _parse_error_message(content) or invalid_response_text
    ahead = _clock_offset_s(date, round_trip_midpoint)
    return facts.model_copy(update={"connects": True, "health": health, "ahead_s": ahead, "trouble": problem})


async def fetch_cluster_id(http: HttpClient, address: str, token: str | None) -> str:
    """Fetch the id of the cluster that a node has joined or chosen to join. Return "" if it is unavailable."""
    headers = {} if token is None else {"Authorization": f"Bearer {token}"}
    try:
        async with await http.send_streaming("GET", address, "/cluster/who", limits=LIMITS, headers=headers) as reply:
            info = NodeInfo.model_validate_json(await _read_body(reply))
    except TimeoutError:
        raise
    except aiohttp.ClientError, OSError, ValidationError:
        return ""
    return info.cluster_id or ("" if info.adopted is None else info.adopted.cluster_id)


async def diff_settings_with_peer(http: HttpClient, address: str, token: str | None, explicit: Values) -> str:
    """Describe the explicit values that differ from a node's effective ones; "" if none do, or they are unknown."""
    headers = {} if token is None else {"Authorization": f"Bearer {token}"}
    try:
        async with await http.send_streaming("GET", address, "/config", limits=LIMITS, headers=headers) as response:
            content = await _read_body(response)
        config = ConfigResponse.model_validate_json(content, extra="ignore")
        in_force = TypeAdapter(SettingValues).validate_python(flatten_cluster_values(config.settings))
    except TimeoutError:
        raise
    except aiohttp.ClientError, OSError, ValidationError:
        return ""
    return one_line(describe_differences(find_overridden_values(explicit, in_force), in_force, "cluster"))


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    """Read a body to its end, or up to RESPONSE_BYTES_MAX."""
    content = b""
    while chunk := await response.content.read(RESPONSE_BYTES_MAX - len(content)):
        content += chunk
    return content


def _parse_health_status(content: bytes) -> str:
    try:
        document = json.loads(content)
    except ValueError, RecursionError:
        return ""
    status = document.get("status") if isinstance(document, dict) else None
    return status if isinstance(status, str) else ""


def _parse_error_message(content: bytes) -> str:
    """The message of a node that refuses a request, such as one over HTTP that needs https; "" if there is none."""
    fault = parse_error_body(content)
    return "" if fault is None else one_line(fault.message)


def _clock_offset_s(date: str, at_s: float) -> float | None:
    """How far the clock that wrote a Date header is ahead of ours; None if the header is invalid."""
    try:
        return parsedate_to_datetime(date).timestamp() + HALF_SECOND - at_s
    except ValueError, TypeError, OverflowError:
        return None
