"""Runpod: containers in data centers (SECURE) and on machines of others (COMMUNITY), by its REST API, version 2.

The provider stops a machine at a time that is postponed for as long as its cluster wants it. Spot machines and those
without GPUs are not offered. The list of machines does not say where they are reached, so each is queried.

Orders have no volume, because many volumes are network file systems that ignore permissions and misreport their free
space. A machine that stops therefore loses its files, costs nothing, and is replaced.

Traffic is free. The catalog has no link speed or compute capability, so unsupported GPUs are recognized by name. The
bill has no names, so a machine that no listing has shown cannot be told from other people's.
"""

import base64
import math
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime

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
from managers.runtime.redaction import redact_text
from managers.state.printable_line import one_line
from p2p.rental.launch_spec import CUDA_MIN
from p2p.rental.own_machine import URLS
from p2p.rental.providers.api_client import REFUSALS, ApiResponse, ProviderClient, ProviderEndpoint
from p2p.rental.providers.gpu_names import is_same_gpu
from p2p.rental.providers.refusals import UNKNOWN_FIELD, unknown_field_error

NAME = "runpod"
URL = URLS[NAME]

PAUSE_S = 1.0  # the account has 60 calls a minute
OFFERS = ProviderEndpoint("GET", "/catalog/gpus", PAUSE_S, is_idempotent=True)
MACHINES = ProviderEndpoint("GET", "/pods", PAUSE_S, is_idempotent=True)
MACHINE = ProviderEndpoint("GET", "/pods/{}", PAUSE_S, is_idempotent=True)
BILL = ProviderEndpoint("GET", "/billing/pods", PAUSE_S, is_idempotent=True)
RENT = ProviderEndpoint("POST", "/pods", PAUSE_S, limit_s=60.0)
DESTROY = ProviderEndpoint("DELETE", "/pods/{}", PAUSE_S)
CHANGE = ProviderEndpoint("PATCH", "/pods/{}", PAUSE_S)
OUTPUT = ProviderEndpoint("GET", "/pods/{}/logs", PAUSE_S, limit_s=10.0, quiet_s=2.0)  # server-sent events

CLOUDS = ("SECURE", "COMMUNITY")
PAGES_MAX = 100
DISK_DOLLARS = 0.10 / 730  # price per GB and hour
START = "RENTAL_START"  # variable with the start script: quotes in it would not survive the provider's one line
COMMAND = f"sh -c 'echo ${START} | base64 -d > /tmp/start.sh; exec sh /tmp/start.sh'"
FIRST_TIER_GPUS = 8  # a new account may run this many at a time; the API does not reveal an account's limit
GPU_LIMIT_CODE = "GPU_CONCURRENCY_EXCEEDED"
GPU_LIMIT_TEXT = f"the account is running as many GPUs as its usage tier allows ({FIRST_TIER_GPUS} for a new account)"
UNSUPPORTED = re.compile(r"\b(AMD|[GQ]?[VP]100S?|[KMP]\d{1,4}|GTX (9|10)\d\d|TITAN (V|Xp?))\b", re.IGNORECASE)
DETAILS_MAX = 10  # machines that one listing queries; the others count as starting until a later one
PLENTIFUL = frozenset({"MEDIUM", "HIGH"})  # availabilities at which an offer is ordered repeatedly
PAGING = re.compile("next|more", re.IGNORECASE)  # names of fields that say that there is another page
STATUSES: Mapping[str, MachineStatus] = {
    "PROVISIONING": MachineStatus.STARTING,
    "STARTING": MachineStatus.STARTING,
    "RUNNING": MachineStatus.RUNNING,
    "EXITED": MachineStatus.STOPPED,
    "ERROR": MachineStatus.FAILED,
}
GONE = "TERMINATED"


class _DataCenter(BaseModel):
    id: str
    availability: str = ""


class _GpuType(BaseModel):
    id: str
    name: str = ""
    availability: str = ""
    memory: float | None = None  # GB
    cores: float | None = Field(None, alias="minVcpuCount")  # the least that a matching machine has
    price: dict[str, float | None]  # price per GPU and hour, by the cloud's name in lower case
    most: dict[str, int | None] = Field({}, alias="maxCount")
    data_centers: list[_DataCenter] | None = Field(None, alias="dataCenters")


class _GpuCatalog(BaseModel):
    gpus: list[_GpuType]


class _PortMapping(BaseModel):
    private: int
    public: int | None = None
    type: str = "tcp"
    ip: str | None = None


class _PodRuntime(BaseModel):
    ports: list[_PortMapping] | None = None


class _Pod(BaseModel):
    id: str
    name: str | None = None
    status: str
    cost: float | None = None  # hourly price of the pod's GPUs
    cloud: str | None = None
    data_center: str | None = Field(None, alias="dataCenterId")
    gpu: str | None = Field(None, validation_alias=AliasPath("gpu", "id"))
    disk_gb: float | None = Field(None, alias="disk")
    made_at: datetime | None = Field(None, alias="createdAt")
    started_at: datetime | None = Field(None, alias="startedAt")
    runtime: _PodRuntime | None = None  # None also while it starts, and always in the list


class _Pagination(BaseModel):
    model_config = ConfigDict(extra="allow")
    next_cursor: str | None = Field(None, alias="nextCursor")
    has_next_page: bool = Field(default=False, alias="hasNextPage")


class _PodListPage(BaseModel):
    model_config = ConfigDict(extra="allow")
    pods: list[_Pod]
    pagination: _Pagination = Field(default_factory=lambda: _Pagination.model_validate({}))


class _BillRecord(BaseModel):
    model_config = ConfigDict(allow_inf_nan=False)
    pod_id: str = Field(alias="podId")
    dollars: float = Field(alias="totalAmount")


class _Bill(BaseModel):
    records: list[_BillRecord]


class _OutputEvent(BaseModel):
    line: str


class _ErrorBody(BaseModel):
    code: str | int = ""
    title: str = ""
    detail: str = ""
    errors: list[object] | None = None

    @property
    def error_text(self) -> str:
        """All parts of the error. The most specific come first, so that they survive truncation."""
        parts = (*(self.errors or ()), self.detail, self.title)
        return redact_text("; ".join(str(part) for part in parts if part))


_BootKey = tuple[str, datetime | None]  # a machine, and when it was started last; each start gives it other ports


class RunpodProvider:
    """Implements `Provider` for one Runpod account."""

    name = NAME

    def __init__(self, calls: ProviderClient, clock: Callable[[], float]) -> None:
        """`clock` returns unix seconds."""
        self._calls = calls
        self._clock = clock
        self._running: dict[_BootKey, _PodRuntime] = {}  # cached details of the machines whose container is running
        self._expired: dict[str, None] = {}  # an ordered set of the machines whose details are to be read again

    @property
    def responded_at(self) -> float | None:
        """The time on the provider's clock at its latest response."""
        return self._calls.responded_at

    async def search_offers(self, search: provider.OfferSearchCriteria) -> Sequence[MachineOffer]:
        """Machines that could be rented now, the cheapest first."""
        if search.spot or not search.gpus:
            return ()
        offers: list[MachineOffer] = []
        for cloud in CLOUDS:
            query = {"include": "AVAILABILITY", "product": "POD", "cloud": cloud}
            query |= {"count": str(search.gpus), "minCudaVersion": f"{CUDA_MIN:.1f}"}
            query |= {
                "minVcpuCountPerGpu": str(_cores_per_gpu(search)),
                "minRamPerGpu": str(provider.MEMORY_GB_PER_GPU),
            }
            gpus = _require_status(await self._calls.request(OFFERS, query=query)).parse(_GpuCatalog).gpus
            parsed = (offer for gpu in gpus for offer in _parse_offers(gpu, cloud, search))
            offers += (offer for offer in parsed if provider.meets_requirements(offer, search))
        return sorted(offers, key=lambda offer: offer.dollars_per_hour)

    async def list_machines(self) -> Sequence[ListedMachine]:
        """All machines of the account; ProviderError if the list cannot be read."""
        pods = [pod async for pod in self._list_pods() if pod.status != GONE]
        running = {_pod_boot_identity(pod): pod for pod in pods if pod.status == "RUNNING"}

        # The list lacks the ports of running machines, so fetch them once for each boot, and when they expire.
        self._running = {boot: runtime for boot, runtime in self._running.items() if boot in running}
        cached = {machine_id: (machine_id, started_at) for machine_id, started_at in self._running}
        self._expired = {machine_id: None for machine_id in self._expired if machine_id in cached}
        due = [*(running.keys() - self._running.keys()), *(cached[machine_id] for machine_id in self._expired)]
        for start in due[:DETAILS_MAX]:
            self._expired.pop(running[start].id, None)
            runtime = running[start].runtime or await self._fetch_pod_runtime(running[start].id)
            if runtime is not None:
                self._running[start] = runtime
        return [_parse_machine(pod, self._running.get(_pod_boot_identity(pod))) for pod in pods]

    async def read_bill(self, since: float, until: float) -> Sequence[MachineCharge]:
        """The charges for each machine in a period, with its disk."""
        query = {"bucketSize": "day", "startTime": _format_iso_time(since), "endTime": _format_iso_time(until)}
        dollars = defaultdict[str, float](float)
        for record in _require_status(await self._calls.request(BILL, query=query)).parse(_Bill).records:
            dollars[record.pod_id] += record.dollars
        return [MachineCharge(machine_id, max(0.0, total)) for machine_id, total in dollars.items()]

    def expire_addresses(self, machine_id: str) -> None:
        """Have a machine's ports read again, since they may have been mapped late, or changed."""
        self._expired[machine_id] = None

    async def rent(self, offer: MachineOffer, order: MachineLaunchSpec) -> str:
        """Rent a machine; returns its id."""
        stop_at = (self._calls.estimate_provider_time() or self._clock()) + order.lifetime_s
        response = await self._calls.request(RENT, body=_build_order_body(offer, order, stop_at))
        if response.status != 201:
            raise _classify_order_error(response)
        return response.parse(_Pod).id

    async def destroy(self, machine_id: str) -> None:
        """End a machine and all its costs."""
        response = await self._calls.request(DESTROY, machine_id)
        if response.status != 404 or _parse_error_body(response) is None:
            _require_status(response, 204)

    async def schedule_shutdown(self, machine_id: str, until: float) -> bool:
        """Let the provider stop the machine at a time on its clock, unless this is called again."""
        _require_status(await self._calls.request(CHANGE, machine_id, body={"stopAt": _format_iso_time(until)}))
        return True

    async def read_output(self, machine_id: str, lines: int) -> str:
        """The end of the container's output, and the host's messages about the container."""
        response = _require_status(await self._calls.request(OUTPUT, machine_id, query={"tail": str(lines)}))
        output = []
        for field in response.content.splitlines():
            with suppress(ValidationError):  # other fields of an event, or an event that was cut off
                output.append(_OutputEvent.model_validate_json(field.removeprefix(b"data:")).line)
        return "\n".join(output)

    async def _list_pods(self) -> AsyncIterator[_Pod]:
        query: dict[str, str] = {}
        for _ in range(PAGES_MAX):
            page = _require_status(await self._calls.request(MACHINES, query=query)).parse(_PodListPage)
            for pod in page.pods:
                yield pod
            cursor = page.pagination.next_cursor
            if not cursor:
                _require_last_page(page)
                return
            query = {"cursor": cursor}
        raise ProviderError(f"{NAME} returned a machine list with too many pages to read")

    async def _fetch_pod_runtime(self, machine_id: str) -> _PodRuntime | None:
        """Fetch the ports of a running machine. Return None while its container is starting, or if it is gone."""
        response = await self._calls.request(MACHINE, machine_id)
        return None if response.status == 404 else _require_status(response).parse(_Pod).runtime


def _require_last_page(page: _PodListPage) -> None:
    """Raise ProviderError if a page without a cursor hints that more pages follow."""
    fields = {**(page.model_extra or {}), **(page.pagination.model_extra or {})}
    paging_fields = [name for name, value in fields.items() if value and PAGING.search(name)]
    if paging_fields or page.pagination.has_next_page:
        raise ProviderError(
            f"{NAME} returned a paginated machine list with no way to get the next page ({', '.join(paging_fields)})"
        )


def _cores_per_gpu(search: provider.OfferSearchCriteria) -> int:
    return max(provider.CORES_PER_GPU, math.ceil(search.cores_min / search.gpus))


def _parse_offers(gpu: _GpuType, cloud: str, search: provider.OfferSearchCriteria) -> Iterator[MachineOffer]:
    """An offer for each data center that has enough of these GPUs; one for the cloud if it names no data center."""
    price = gpu.price.get(cloud.lower())
    gpus_max = gpu.most.get(cloud.lower())
    is_wanted = not search.gpu or any(is_same_gpu(search.gpu, name) for name in (gpu.id, gpu.name))
    if not price or (gpus_max is not None and gpus_max < search.gpus) or not is_wanted:
        return

    dollars = price * search.gpus + search.disk_gb * DISK_DOLLARS
    centers = gpu.data_centers or [_DataCenter(id="", availability=gpu.availability)]
    for center in centers:
        if center.availability in {"", "NONE"} or dollars > search.dollars_per_hour_max:
            continue
        yield MachineOffer(
            provider=NAME,
            offer_id=f"{cloud}/{center.id}/{gpu.id}",
            gpu=gpu.name or gpu.id,
            gpus=search.gpus,
            cores=max(int(gpu.cores or 0), _cores_per_gpu(search) * search.gpus),
            spot=False,
            dollars_per_hour=dollars,
            host=f"{center.id or cloud} {gpu.id}",
            hardware=provider.OfferHardware(
                compute_capability=0.0 if UNSUPPORTED.search(gpu.id) else None,
                gpu_memory_gb=gpu.memory,
                mapped_ports=None if cloud == "SECURE" else 0,  # other hosts may lack a public address, without notice
            ),
            is_pool=center.availability in PLENTIFUL,
        )


def _build_order_body(offer: MachineOffer, order: MachineLaunchSpec, until: float) -> Mapping[str, object]:
    """The body of an order.

    A container that exits is restarted, and costs money, for ever: the start script does not exit, and `stopAt` ends
    the rest.
    """
    cloud, center, gpu = offer.offer_id.split("/", 2)
    return {
        "name": order.name,
        "image": order.image,
        "gpu": {
            "id": gpu,
            "count": offer.gpus,
            "minCudaVersion": f"{CUDA_MIN:.1f}",
            "minRamPerGpu": provider.MEMORY_GB_PER_GPU,
            "minVcpuCountPerGpu": offer.cores // offer.gpus,
        },
        "cloud": cloud,
        **({"dataCenterIds": [center]} if center else {}),
        "disk": order.disk_gb,
        "ports": [f"{port}/tcp" for port in order.ports],
        "env": {**order.environment, START: base64.b64encode(order.start.encode()).decode()},
        "args": COMMAND,
        "stopAt": _format_iso_time(until),
    }


def _pod_boot_identity(pod: _Pod) -> _BootKey:
    return pod.id, pod.started_at


def _parse_machine(pod: _Pod, runtime: _PodRuntime | None) -> ListedMachine:
    status = STATUSES.get(pod.status, MachineStatus.UNKNOWN)
    if status is MachineStatus.RUNNING and runtime is None:
        status = MachineStatus.STARTING
    stored_gb = 0.0 if status is MachineStatus.STOPPED else pod.disk_gb or 0.0
    ports = (runtime and runtime.ports) or []
    started_at = pod.started_at or pod.made_at
    return ListedMachine(
        provider=NAME,
        machine_id=pod.id,
        name=pod.name or "",
        status=status,
        dollars_per_hour=(pod.cost or 0.0) + stored_gb * DISK_DOLLARS,
        started_at=None if started_at is None else started_at.timestamp(),
        host=f"{pod.data_center or pod.cloud or ''} {pod.gpu or ''}".strip(),
        addresses={
            port.private: f"{port.ip}:{port.public}" for port in ports if port.ip and port.public and port.type == "tcp"
        },
        status_message=pod.status,
    )


def _format_iso_time(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).isoformat(timespec="seconds")


def _require_status(response: ApiResponse, status: int = 200) -> ApiResponse:
    """Return a response with the expected status, or raise an error that says whether a machine may exist."""
    if response.status != status:
        raise _classify_error(response)
    return response


def _classify_order_error(response: ApiResponse) -> ProviderError:
    """Build the error for a failed order. Its class also tells whether another offer may succeed."""
    error = _classify_error(response)
    problem = _parse_error_body(response)
    if problem is None:  # a proxy has responded, so the offer is not the cause
        return error
    if problem.code == GPU_LIMIT_CODE:
        return provider.AccountBlockedError(f"{GPU_LIMIT_TEXT}; {error}")
    if response.status in {400, 422} and UNKNOWN_FIELD.search(problem.error_text):
        return unknown_field_error(NAME, problem.error_text)
    if response.status in {403, 422}:  # the account may not use this pool, or a value does not fit it
        return provider.OfferRefusedError(str(error))
    return error


def _classify_error(response: ApiResponse) -> ProviderError:
    problem = _parse_error_body(response) or _ErrorBody()
    text = f"{NAME} responded with status {response.status}: {one_line(problem.error_text) or response.excerpt}"
    if response.status in {401, 402, 403}:
        return provider.AccountBlockedError(text)
    if response.status == 400:  # no capacity is available; the same status as for some mistakes
        return provider.OfferGoneError(text)
    return provider.OrderRefusedError(text) if response.status in REFUSALS else ProviderError(text)


def _parse_error_body(response: ApiResponse) -> _ErrorBody | None:
    """Parse an error of the provider's API. Return None if the body has another format, and so another source."""
    try:
        return _ErrorBody.model_validate_json(response.content)
    except ValidationError:
        return None
