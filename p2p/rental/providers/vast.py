"""Vast.ai: machines of many owners in containers, on demand or for the highest bid.

An order can be refused and still leave a stopped machine, whose disk costs money: it is destroyed at once. Only
destroying a machine ends its costs; nothing destroys one automatically.
"""

import asyncio
import base64
import gzip
import json
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pydantic import AliasPath, BaseModel, ConfigDict, Field, ValidationError

from managers.rental import provider
from managers.rental.provider import (
    ListedMachine,
    MachineCharge,
    MachineLaunchSpec,
    MachineOffer,
    MachineStatus,
    ProviderError,
)
from managers.rental.traffic_costs import FREE, TrafficPrice
from managers.runtime.redaction import redact_text
from managers.state.printable_line import one_line
from p2p.rental.launch_spec import CUDA_MIN, HOME
from p2p.rental.own_machine import URLS
from p2p.rental.providers.api_client import REFUSALS, ApiResponse, ProviderClient, ProviderEndpoint
from p2p.rental.providers.gpu_names import normalize_gpu_name
from p2p.rental.providers.refusals import UNKNOWN_FIELD, unknown_field_error

NAME = "vast"
URL = URLS[NAME]

PAUSE_S = 5.5  # the longest interval between calls that the provider documents for any endpoint
OFFERS = ProviderEndpoint("POST", "/api/v0/bundles/", PAUSE_S, is_idempotent=True)
MACHINES = ProviderEndpoint("GET", "/api/v1/instances/", PAUSE_S, is_idempotent=True)
CHARGES = ProviderEndpoint("GET", "/api/v0/charges/", 1.0, is_idempotent=True)
RENT = ProviderEndpoint("PUT", "/api/v0/asks/{}/", PAUSE_S, limit_s=60.0)
DESTROY = ProviderEndpoint("DELETE", "/api/v0/instances/{}/", PAUSE_S)
DESTROY_MANY = ProviderEndpoint("DELETE", "/api/v0/instances/", PAUSE_S)
REQUEST_OUTPUT = ProviderEndpoint("PUT", "/api/v0/instances/request_logs/{}/", PAUSE_S, limit_s=10.0)

DESTROY_BATCH = 64  # machines in one call, as the provider's own client sends them
OFFERS_MAX = 64  # the cheapest may be avoided hosts or have few cores, but each row counts against a daily quota
DURATION_S_MIN = 12 * 3600  # a host may stop a machine when its offer ends
MB_PER_GB = 1000
CAPABILITY_SCALE = 100  # `compute_cap` 890 is 8.9
UNKNOWN_DOLLARS_PER_GB = 0.02  # for an offer that names no traffic price
PAGE = 25  # machines; the provider's maximum page size
CHARGES_PAGE = 500
PAGES_MAX = 100
TRAFFIC_CHARGES = frozenset({"bwd", "bwu"})
BID_SHARE = 1.05  # factor on the minimum bid, which may rise before the order arrives
BID_DOLLARS = (0.001, 32.0)  # the lowest and highest hourly bids that the provider accepts
START_CHARS_MAX = 4048  # limit on `onstart` in the API reference; other pages say 16 KB
OUTPUT_POLLS = 10  # a host takes some seconds to upload a container's output
OUTPUT_POLL_S = 1.0
# In SSH mode the provider's launcher waits for the end of the script. It keeps only the output of the first process.
SSH_SCRIPT = f"""#!/bin/sh
mkdir -p {HOME}/ringrift
touch "$HOME/.no_auto_tmux"
(
%s
) 2>&1 | tee -a /proc/1/fd/1 >> {HOME}/ringrift/node.log 2>&1 &
"""
FATAL_MESSAGES = ("oci runtime create failed", "error response from daemon")  # a machine that says so will never start
CLOSED_CODES = ("auth_error", "insufficient_credit")
GONE_CODE = "no_such_ask"
QUOTA_CODE = "search_quota_exceeded"
QUOTA_TEXT = "the account has used up its daily quota of search results, which is renewed at midnight UTC"
KEY_ADVICE = "if the key is right, create a new one in a session with two-factor login"
STATUSES: Mapping[str, MachineStatus] = {
    "": MachineStatus.STARTING,
    "created": MachineStatus.STARTING,
    "loading": MachineStatus.STARTING,
    "running": MachineStatus.RUNNING,
    "stopped": MachineStatus.STOPPED,
    "exited": MachineStatus.STOPPED,
    "offline": MachineStatus.FAILED,
}


class _TrafficPrices(BaseModel):
    inet_down_cost: float | None = None  # dollars per GB
    inet_up_cost: float | None = None

    @property
    def traffic_price(self) -> TrafficPrice:
        """The prices, with an assumed one where the provider names none."""
        costs = (self.inet_down_cost, self.inet_up_cost)
        download, upload = (cost if cost is not None and 0 <= cost < 1e3 else UNKNOWN_DOLLARS_PER_GB for cost in costs)
        return TrafficPrice(download=download, upload=upload)


class _Offer(_TrafficPrices):
    id: int
    machine_id: int
    num_gpus: int
    dph_total: float
    gpu_name: str | None = None
    min_bid: float | None = None
    storage_total_cost: float | None = None  # dollars per hour for `allocated_storage`
    cpu_cores_effective: float | None = None
    compute_cap: float | None = None
    gpu_ram: float | None = None  # MB
    cpu_ram: float | None = None  # MB
    disk_space: float | None = None  # GB
    inet_down: float | None = None  # Mbit/s
    inet_up: float | None = None
    reliability2: float | None = None
    direct_port_count: int | None = None


class _OfferList(BaseModel):
    offers: list[_Offer]


class _PortMapping(BaseModel):
    port: str | int = Field(alias="HostPort")


class _Instance(_TrafficPrices):
    id: int
    label: str | None = None
    machine_id: int | None = None
    actual_status: str | None = None
    intended_status: str | None = None
    cur_state: str | None = None
    next_state: str | None = None
    status_msg: str | None = None
    dph_total: float | None = None
    storage_total_cost: float | None = None  # dollars per hour
    is_bid: bool | None = None
    start_date: float | None = None
    public_ipaddr: str | None = None
    ports: dict[str, list[_PortMapping] | None] | None = None


class _InstanceListPage(BaseModel):
    instances: list[_Instance]
    total_instances: int
    next_token: str | None = None


class _ChargeItem(BaseModel):
    type: str
    amount: float


class _Charge(BaseModel):
    model_config = ConfigDict(allow_inf_nan=False)
    source: str  # instance-ID
    amount: float
    end: float | None = None
    label: str | None = Field(None, validation_alias=AliasPath("metadata", "label"))
    items: list[_ChargeItem] | None = None


class _ChargePage(BaseModel):
    results: list[_Charge]
    next_token: str | None = None


class _OutputLocation(BaseModel):
    result_url: str


class _OrderResponse(BaseModel):
    """The response to an order, and every refusal; all fields are None if it is not JSON."""

    success: bool | None = None
    new_contract: int | None = None
    error: str | None = None
    msg: str | None = None
    detail: str | None = None

    @property
    def error_text(self) -> str:
        """The code and the text of a refusal."""
        return redact_text(" ".join(filter(None, (self.error, self.msg, self.detail))))


class VastProvider:
    """Implements `Provider` for one Vast.ai account."""

    name = NAME

    def __init__(self, calls: ProviderClient) -> None:
        self._calls = calls

    @property
    def responded_at(self) -> float | None:
        """The time on the provider's clock at its latest response."""
        return self._calls.responded_at

    async def search_offers(self, search: provider.OfferSearchCriteria) -> Sequence[MachineOffer]:
        """Machines that could be rented now, the cheapest first."""
        price = "min_bid" if search.spot else "dph_total"
        filters: dict[str, object] = {
            "rentable": {"eq": True},
            "rented": {"eq": False},
            "verified": {"eq": True},
            "external": {"eq": False},
            "num_gpus": {"eq": search.gpus},
            "duration": {"gte": DURATION_S_MIN},
            "disk_space": {"gte": search.disk_gb},
            "cpu_ram": {"gte": MB_PER_GB * provider.required_host_ram_gb(search.gpus)},
            "inet_down": {"gte": provider.LINK_MBIT_MIN},
            "inet_up": {"gte": provider.LINK_MBIT_MIN},
            "reliability2": {"gte": provider.RELIABILITY_MIN},
            "direct_port_count": {"gte": max(1, search.mapped_ports_min)},
            price: {"lte": search.dollars_per_hour_max},
            "allocated_storage": search.disk_gb,
            "type": "bid" if search.spot else "on-demand",
            "order": [[price, "asc"]],
            "limit": OFFERS_MAX,
        }
        if search.gpus:
            filters["cuda_max_good"] = {"gte": CUDA_MIN}
            filters["compute_cap"] = {"gte": round(CAPABILITY_SCALE * provider.COMPUTE_CAPABILITY_MIN)}
            filters["gpu_ram"] = {"gte": round(MB_PER_GB * provider.GPU_MEMORY_GB_MIN)}
        if search.cores_min:
            filters["cpu_cores_effective"] = {"gte": search.cores_min}
        if search.gpu:
            filters["gpu_name"] = _gpu_name_filter(search.gpu)

        try:
            listed = _require_ok(await self._calls.request(OFFERS, body=filters)).parse(_OfferList).offers
        except ProviderError as error:
            if QUOTA_CODE in str(error):
                raise ProviderError(QUOTA_TEXT) from error
            raise
        offers = [
            _parse_offer(entry, spot=search.spot) for entry in listed if not search.spot or entry.min_bid is not None
        ]
        price_max = search.dollars_per_hour_max
        bid_max = BID_DOLLARS[1]
        affordable = (offer for offer in offers if offer.dollars_per_hour <= price_max and offer.bid <= bid_max)
        suitable = (offer for offer in affordable if provider.meets_requirements(offer, search))
        return sorted(suitable, key=lambda offer: offer.dollars_per_hour)

    async def list_machines(self) -> Sequence[ListedMachine]:
        """All machines of the account; ProviderError if the list cannot be read or a part of it is missing."""
        instances: dict[int, _Instance] = {}
        query = {"limit": str(PAGE)}
        totals = list[int]()
        for _ in range(PAGES_MAX):
            page = _require_ok(await self._calls.request(MACHINES, query=query)).parse(_InstanceListPage)
            instances.update((instance.id, instance) for instance in page.instances)
            totals.append(page.total_instances)
            if not page.next_token:
                if len(instances) < min(totals):  # machines are rented and destroyed between pages
                    raise ProviderError(f"{NAME} lists {len(instances)} machines of {page.total_instances}")
                return [_parse_machine(instance) for instance in instances.values()]
            query["after_token"] = page.next_token
        raise ProviderError(f"{NAME} returned a machine list with too many pages to read")

    async def read_bill(self, since: float, until: float) -> Sequence[MachineCharge]:
        """The charges for each machine in a period, with its disk and its traffic."""
        filters = {"day": {"gte": int(since), "lte": int(until)}, "type": {"in": ["instance"]}}
        query = {"select_filters": json.dumps(filters), "format": "table", "limit": str(CHARGES_PAGE)}
        rows = defaultdict[str, list[_Charge]](list)
        for _ in range(PAGES_MAX):
            page = _require_ok(await self._calls.request(CHARGES, query=query)).parse(_ChargePage)
            for row in page.results:
                if row not in rows[row.source]:  # a new machine pushes a row onto the next page
                    rows[row.source].append(row)
            if not page.next_token:
                return [_sum_charges(machine_rows, until) for machine_rows in rows.values()]
            query["after_token"] = page.next_token
        raise ProviderError(f"{NAME} returned a bill with too many pages to read")

    async def rent(self, offer: MachineOffer, order: MachineLaunchSpec) -> str:
        """Rent a machine; returns its id."""
        if len(_build_start_script(order)) > START_CHARS_MAX:
            raise provider.OrderRefusedError(
                f"{NAME}: the packed start script is longer than {START_CHARS_MAX} characters"
            )
        response = await self._calls.request(RENT, offer.offer_id, body=_build_order_body(offer, order))
        result = _parse_order_response(response)
        if result.success and result.new_contract is not None:
            return str(result.new_contract)
        refusal = _classify_order_error(response, result)
        if result.new_contract is None:
            raise refusal

        # The failed order has left a machine behind, whose disk costs money.
        try:
            await self.destroy(str(result.new_contract))
        except ProviderError as error:
            raise ProviderError(
                f"{refusal}; machine {result.new_contract} was left behind by the failed order and could not be "
                f"destroyed: {error}"
            ) from None
        raise provider.OfferGoneError(f"{refusal}; the machine left over from the failed order was destroyed")

    async def destroy(self, machine_id: str) -> None:
        """End a machine and all its costs."""
        response = await self._calls.request(DESTROY, machine_id)
        result = _parse_order_response(response)
        if not result.success and "no_such_instance" not in result.error_text:
            raise _classify_error(response, result)

    async def destroy_many(self, machine_ids: Sequence[str]) -> None:
        """Destroy machines in batches, since a hundred single calls take ten minutes.

        A refused batch does not stop the others.
        """
        errors = []
        for first in range(0, len(machine_ids), DESTROY_BATCH):
            batch = [int(machine_id) for machine_id in machine_ids[first : first + DESTROY_BATCH]]
            response = await self._calls.request(DESTROY_MANY, body={"instance_ids": batch})
            result = _parse_order_response(response)
            if not result.success:
                errors.append(_classify_error(response, result))
        if errors:
            raise errors[0]

    async def schedule_shutdown(self, machine_id: str, until: float) -> bool:  # noqa: ARG002
        """Do nothing: this provider never terminates a machine on its own."""
        return False

    async def read_output(self, machine_id: str, lines: int) -> str:
        """Have the machine's host upload the end of its container's output, and download that."""
        response = await self._calls.request(REQUEST_OUTPUT, machine_id, body={"tail": str(lines)})
        url = _require_ok(response).parse(_OutputLocation).result_url
        for _ in range(OUTPUT_POLLS):
            await asyncio.sleep(OUTPUT_POLL_S)
            upload = await self._calls.download(url)
            if upload.status == 200:
                return upload.content.decode(errors="replace")
        raise ProviderError(f"{NAME}: the host has not uploaded the output")


def _sum_charges(rows: Sequence[_Charge], until: float) -> MachineCharge:
    """Add up the rows of one machine. Credits can make a row negative."""
    traffic_dollars = sum(item.amount for row in rows for item in row.items or () if item.type in TRAFFIC_CHARGES)
    return MachineCharge(
        machine_id=rows[0].source.removeprefix("instance-"),
        dollars=max(0.0, sum(row.amount for row in rows)),
        traffic_dollars=max(0.0, traffic_dollars),
        name=rows[0].label or "",
        until=max(row.end or until for row in rows),
    )


def _gpu_name_filter(gpu: str) -> Mapping[str, object]:
    """Match both the typed and the normalized GPU name, since names such as `RTX 6000Ada` follow no rule."""
    names = sorted({gpu.replace("_", " "), normalize_gpu_name(gpu)})
    return {"eq": names[0]} if len(names) == 1 else {"in": names}


def _parse_offer(offer: _Offer, *, spot: bool) -> MachineOffer:
    min_bid = offer.min_bid or 0.0
    # Round the bid up to a tenth of a cent. The inner rounding removes floating-point noise.
    bid = max(BID_DOLLARS[0], math.ceil(round(min_bid * BID_SHARE * 1000, 6)) / 1000) if spot else 0.0
    disk_price = max(0.0, offer.dph_total - min_bid) if offer.storage_total_cost is None else offer.storage_total_cost
    return MachineOffer(
        provider=NAME,
        offer_id=str(offer.id),
        gpu=offer.gpu_name or "",
        gpus=offer.num_gpus,
        cores=int(offer.cpu_cores_effective or 1),
        spot=spot,
        dollars_per_hour=bid + disk_price if spot else offer.dph_total,
        host=str(offer.machine_id),
        bid=bid,
        disk_dollars_per_hour=offer.storage_total_cost or 0.0,
        traffic_price=offer.traffic_price,
        hardware=provider.OfferHardware(
            compute_capability=offer.compute_cap and offer.compute_cap / CAPABILITY_SCALE,
            gpu_memory_gb=offer.gpu_ram and offer.gpu_ram / MB_PER_GB,
            memory_gb=offer.cpu_ram and offer.cpu_ram / MB_PER_GB,
            disk_gb=offer.disk_space,
            download_mbit=offer.inet_down,
            upload_mbit=offer.inet_up,
            reliability=offer.reliability2,
            mapped_ports=offer.direct_port_count,
        ),
    )


def _build_start_script(order: MachineLaunchSpec) -> str:
    """The script for the order's launch mode, or a shorter one that unpacks and runs it."""
    script = SSH_SCRIPT % order.start if order.has_ssh else order.start
    if len(script) <= START_CHARS_MAX:
        return script
    packed = base64.b64encode(gzip.compress(script.encode(), mtime=0)).decode()
    return f'#!/bin/sh\neval "$(echo {packed} | base64 -d | gunzip)"\n'


def _build_order_body(offer: MachineOffer, order: MachineLaunchSpec) -> Mapping[str, object]:
    """The body of an order; the environment also names the ports."""
    ports = {f"-p {port}:{port}": "1" for port in order.ports}
    script = _build_start_script(order)
    # The mode `args` runs the image as it is, with `onstart` as its entry point.
    launch_mode: dict[str, object] = {"runtype": "args", "onstart": "/bin/sh", "args": ["-c", script]}
    if order.has_ssh:
        launch_mode = {"runtype": "ssh_direct", "onstart": script}
    content: dict[str, object] = {
        "client_id": "me",
        "image": order.image,
        "disk": order.disk_gb,
        "label": order.name,
        **launch_mode,
        "env": {**order.environment, **ports},
        "target_state": "running",
        "cancel_unavail": True,
    }
    return {**content, "price": offer.bid} if offer.spot else content


def _parse_machine(instance: _Instance) -> ListedMachine:
    status = _parse_status(instance)
    host = (instance.public_ipaddr or "").strip()
    ports = instance.ports or {}
    url_host = f"[{host}]" if ":" in host else host
    mappings = {inner.removesuffix("/tcp"): bindings[0].port for inner, bindings in ports.items() if bindings}
    may_be_running = status in {MachineStatus.STARTING, MachineStatus.RUNNING, MachineStatus.UNKNOWN}
    price = instance.dph_total if may_be_running or instance.storage_total_cost is None else instance.storage_total_cost
    return ListedMachine(
        provider=NAME,
        machine_id=str(instance.id),
        name=instance.label or "",
        status=status,
        dollars_per_hour=price or 0.0,
        started_at=instance.start_date,
        spot=bool(instance.is_bid),
        host="" if instance.machine_id is None else str(instance.machine_id),
        addresses={
            int(inner): f"{url_host}:{outer}" for inner, outer in mappings.items() if host and inner.isdecimal()
        },
        status_message=one_line(redact_text(instance.status_msg or instance.actual_status or "")),
        traffic_price=FREE if instance.inet_down_cost is None else instance.traffic_price,  # FREE: keep the offer's
        loading_dollars_per_hour=instance.storage_total_cost,
    )


def _parse_status(instance: _Instance) -> MachineStatus:
    if {instance.cur_state, instance.intended_status, instance.next_state or "stopped"} == {"stopped"}:
        return MachineStatus.STOPPED
    status = STATUSES.get(instance.actual_status or "", MachineStatus.UNKNOWN)
    message = (instance.status_msg or "").lower()
    is_fatal = status is MachineStatus.STARTING and any(phrase in message for phrase in FATAL_MESSAGES)
    return MachineStatus.FAILED if is_fatal else status


def _require_ok(response: ApiResponse) -> ApiResponse:
    """Return a successful response, or raise the ProviderError that matches its failure."""
    if response.status != 200:
        raise _classify_error(response, _parse_order_response(response))
    return response


def _parse_order_response(response: ApiResponse) -> _OrderResponse:
    try:
        return _OrderResponse.model_validate_json(response.content)
    except ValidationError:
        return _OrderResponse()


def _classify_order_error(response: ApiResponse, result: _OrderResponse) -> ProviderError:
    """Build the error for a failed order. Its class also tells whether another offer may succeed."""
    error = _classify_error(response, result)
    has_other_cause = any(code in result.error_text for code in (*CLOSED_CODES, GONE_CODE))
    if has_other_cause or not result.error_text:  # without a text, a proxy has responded
        return error
    if response.status in {400, 422} and UNKNOWN_FIELD.search(result.error_text):
        return unknown_field_error(NAME, result.error_text)
    if response.status == 403 or (response.status == 400 and result.error == "invalid_args"):
        return provider.OfferRefusedError(str(error))
    return error


def _classify_error(response: ApiResponse, result: _OrderResponse) -> ProviderError:
    """Build the error for an unexpected response. Its class tells whether a machine may have been created."""
    text = f"{NAME} responded with status {response.status}: {one_line(result.error_text) or response.excerpt}"
    if response.status == 401:
        return provider.AccountBlockedError(f"{text}; {KEY_ADVICE}")
    if response.status in {402, 403} or any(code in result.error_text for code in CLOSED_CODES):
        return provider.AccountBlockedError(text)
    if GONE_CODE in result.error_text:
        return provider.OfferGoneError(text)
    # Orders have been carried out despite `success: false`, if that came without a reason.
    has_reason = response.status == 200 and result.success is False and bool(result.error_text)
    is_refusal = response.status in REFUSALS or has_reason
    return provider.OrderRefusedError(text) if is_refusal else ProviderError(text)
