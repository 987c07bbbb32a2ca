"""Provider: the interface to a service that rents out machines, its records, and the hardware that we require.

p2p/rental has an adapter for each provider. Vast.ai has no idempotency key for orders, so a machine is found again by
its name, which is unique and chosen before the machine is ordered.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Protocol, runtime_checkable

from managers.rental.traffic_costs import FREE, TrafficPrice
from ringrift_core.errors import RingriftError

COMPUTE_CAPABILITY_MIN = 7.5  # Turing: the CUDA 13 builds of PyTorch in constraints.txt have no code for older GPUs
GPU_MEMORY_GB_MIN = 7.5  # an 8 GB model, of which the driver reserves a part; each process has its own CUDA context
MEMORY_GB_PER_GPU = 8  # enough for the node, a CUDA process and several matches (deciders/scheduling/job_resources.py)
MEMORY_GB_MIN = 2
CORES_PER_GPU = 4  # to drive the GPU, write its games and run the node; providers grant a little less than they list
LINK_MBIT_MIN = 100.0  # each way: PyTorch is installed in about five minutes, and a net is passed on in seconds
RELIABILITY_MIN = 0.9  # the provider's score of a host, from 0 to 1; the cheapest hosts fail most often
SSH_PORT = 8722  # the inner port at which a machine accepts a tunnel; a provider's own SSH server may have port 22
TUNNEL_PORTS_MIN = 3  # mapped ports: those two, and the node's


class MachineStatus(StrEnum):
    """The state of a rented machine, in terms that all providers share."""

    STARTING = "starting"  # being made, or its image is being loaded
    RUNNING = "running"  # its container runs; our node there may not be responding yet
    STOPPED = "stopped"  # costs its disk; a spot machine that was outbid is stopped too
    FAILED = "failed"  # will never start, or its host is lost
    UNKNOWN = "unknown"  # a status that the adapter does not know


@dataclass(frozen=True, slots=True)
class OfferSearchCriteria:
    """Which machines are wanted from a provider."""

    gpu: str = ""  # name as people write it, such as "RTX 4090"; "": any
    gpus: int = 1  # for each machine; 0: a machine without GPUs
    disk_gb: int = 20
    spot: bool = False
    dollars_per_hour_max: float = 1.0  # for each machine
    cores_min: int = 0  # for each machine
    mapped_ports_min: int = 0


@dataclass(frozen=True, slots=True)
class OfferHardware:
    """What a provider publishes about an offered machine; None: unknown."""

    compute_capability: float | None = None  # CUDA compute capability; 0 for a GPU that is not known to run CUDA
    gpu_memory_gb: float | None = None  # memory per GPU
    memory_gb: float | None = None
    disk_gb: float | None = None  # available
    download_mbit: float | None = None  # per second
    upload_mbit: float | None = None
    reliability: float | None = None
    mapped_ports: int | None = None  # how many inner ports can be reached from the internet


@dataclass(frozen=True, slots=True)
class MachineOffer:
    """A machine that could be rented now."""

    provider: str
    offer_id: str
    gpu: str
    gpus: int
    cores: int
    spot: bool
    dollars_per_hour: float  # price of the whole machine, disk included, as the provider will list it
    host: str  # what is blamed when the machine does not start: the physical machine, or data center and type
    bid: float = 0.0  # dollars per hour that are bid for a spot machine, without its disk
    traffic_price: TrafficPrice = FREE
    hardware: OfferHardware = OfferHardware()
    is_pool: bool = False  # stands for many machines, so it can be ordered until it is refused
    disk_dollars_per_hour: float = 0.0  # what it costs until somebody destroys it, if its container never runs


@dataclass(frozen=True, slots=True)
class MachineLaunchSpec:
    """What is to run on a rented machine."""

    name: str  # unique; the machine is found again by it
    image: str
    start: str  # shell script that the container runs at each start; safe to repeat
    ports: tuple[int, ...] = (8770,)  # inner TCP ports to be reached from outside
    environment: Mapping[str, str] = field(default_factory=dict)
    disk_gb: int = 20
    lifetime_s: float = 3600.0  # a provider that can do so stops the machine after this time, unless that is postponed
    has_ssh: bool = False  # a provider that has such a launch mode starts its own SSH server, and the script beside it


@dataclass(frozen=True, slots=True)
class ListedMachine:
    """A machine as its provider lists it."""

    provider: str
    machine_id: str
    name: str  # "" if it has none
    status: MachineStatus
    dollars_per_hour: float  # in its present state
    started_at: float | None  # unix seconds
    spot: bool = False
    host: str = ""
    addresses: Mapping[int, str] = field(default_factory=dict)  # HOST:PORT from outside, by inner port
    status_message: str = ""  # the provider's own message about its state
    traffic_price: TrafficPrice = FREE
    loading_dollars_per_hour: float | None = None  # what is billed until its container runs, if that is less


@dataclass(frozen=True, slots=True)
class MachineCharge:
    """What a provider has billed for one machine in a period, which may since have been destroyed."""

    machine_id: str
    dollars: float  # for the machine, its disk and its traffic
    traffic_dollars: float = 0.0
    name: str = ""  # "" if the bill has no names
    until: float = 0.0  # the end of the latest charge, on the provider's clock; only given with a name


class ProviderError(RingriftError):
    """A call to a provider failed, and nothing is known of what it did: it may have taken effect."""


class OrderRefusedError(ProviderError):
    """The provider refused an order, and no machine was made."""


class OfferGoneError(OrderRefusedError):
    """Someone else has taken the offer, or no capacity is available: try the next one."""


class OfferRefusedError(OrderRefusedError):
    """The provider lists this offer but will not rent it to this account: avoid it, and try the next one."""


class AccountBlockedError(OrderRefusedError):
    """No order can succeed until a person acts: the key or the format of orders is refused, or no money is left."""


class Provider(Protocol):
    """One account with one provider; calls raise ProviderError, and only the caller retries them."""

    @property
    def name(self) -> str:
        """Name of the provider, as in the settings."""

    @property
    def responded_at(self) -> float | None:
        """The time on the provider's clock (unix seconds) at its latest response; None if that did not say."""

    async def search_offers(self, search: OfferSearchCriteria) -> Sequence[MachineOffer]:
        """Suitable machines (`meets_requirements`) that could be rented now, the cheapest first."""

    async def list_machines(self) -> Sequence[ListedMachine]:
        """All machines of the account, in every state, whoever created them; an unreadable list raises."""

    async def read_bill(self, since: float, until: float) -> Sequence[MachineCharge]:
        """The charges for each machine of the account in a period of the provider's clock, widened to whole days."""

    async def rent(self, offer: MachineOffer, order: MachineLaunchSpec) -> str:
        """Rent a machine; returns its id.

        OrderRefusedError: no machine was made. Any other ProviderError: there may be one, to be found by its name.
        """

    async def destroy(self, machine_id: str) -> None:
        """Destroy a machine, which ends all its costs. It is not an error if it no longer exists.

        Only `list_machines` proves that it is gone: providers have reported deletions that did not happen.
        """

    async def schedule_shutdown(self, machine_id: str, until: float) -> bool:
        """Let the provider itself terminate the machine at a time on its clock, unless this is called again.

        Returns False, and does nothing, where the provider cannot do that.
        """

    async def read_output(self, machine_id: str, lines: int) -> str:
        """The last lines that the machine's container has printed."""


@runtime_checkable
class BulkDestroyer(Protocol):
    """A provider that can destroy many machines with few calls."""

    async def destroy_many(self, machine_ids: Sequence[str]) -> None:
        """Like `Provider.destroy`; after a ProviderError any of the machines may still exist."""


@runtime_checkable
class AddressCache(Protocol):
    """A provider whose listings repeat the addresses that it has read earlier."""

    def expire_addresses(self, machine_id: str) -> None:
        """Have a machine's addresses read again with one of the next listings."""


def required_host_ram_gb(gpus: int) -> int:
    """The host memory for a machine with this many GPUs."""
    return max(MEMORY_GB_MIN, MEMORY_GB_PER_GPU * gpus)


def meets_requirements(offer: MachineOffer, search: OfferSearchCriteria) -> bool:
    """Whether an offer meets the requirements, as far as its provider describes it."""
    hardware = offer.hardware
    minimums = (
        (hardware.compute_capability, COMPUTE_CAPABILITY_MIN if search.gpus else 0),
        (hardware.gpu_memory_gb, GPU_MEMORY_GB_MIN if search.gpus else 0),
        (hardware.memory_gb, required_host_ram_gb(search.gpus)),
        (offer.cores, search.cores_min),
        (hardware.disk_gb, search.disk_gb),
        (hardware.download_mbit, LINK_MBIT_MIN),
        (hardware.upload_mbit, LINK_MBIT_MIN),
        (hardware.reliability, RELIABILITY_MIN),
        (hardware.mapped_ports, search.mapped_ports_min),
    )
    return all(value is None or value >= minimum for value, minimum in minimums)
