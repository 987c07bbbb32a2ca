"""Settings of rented machines: which ones, how many, and for how much money (docs/guide/rental.md)."""

from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field

from ringrift_core.config.section_base import SettingsSection
from ringrift_core.units import DAY_S

PROOF_MACHINES = 2  # maximum number of rented machines until the first ones have shown that renting works
DEFAULT_IMAGE = "docker.io/library/python:3.14-slim-trixie"  # without its Debian release, the tag moves to the next one


def _spell_number(value: object) -> object:
    """Accept a model such as 4090, which YAML reads as a number."""
    return str(value) if type(value) is int else value


class MachineRequest(SettingsSection):
    """Machines that may be rented; an entry of `rental.machines`."""

    provider: Literal["vast", "runpod"] = Field(description="provider to rent from")
    gpu: Annotated[str, BeforeValidator(_spell_number)] = Field(
        default="", max_length=100, description='GPU model, such as "RTX 4090"; empty: any'
    )
    gpus: int = Field(default=1, ge=0, le=64, description="GPUs per machine; 0: none")
    spot: bool = Field(
        default=False,
        description="rent spot machines, which are cheaper but can be reclaimed by the provider at any time",
    )
    disk_gb: int = Field(default=20, ge=8, le=100_000, description="disk size per machine")
    max_dollars_per_hour: float = Field(default=1, gt=0, le=1000, description="maximum price per machine")
    max_nodes: int | None = Field(
        default=None,
        ge=1,
        le=1000,
        description="maximum number of these machines at a time; null: up to the overall limit",
    )
    min_cores_per_gpu: int = Field(default=0, ge=0, le=1000, description="minimum number of CPU cores per GPU")

    @property
    def label(self) -> str:
        """A short description, which also distinguishes this entry from the others."""
        hardware = f"{self.gpus}x {self.gpu or 'any GPU'}" if self.gpus else "without GPU"
        return f"{self.provider}, {hardware}{', spot' if self.spot else ''}"


class RentalPlan(SettingsSection):
    """Which machines may be rented, and for how much money."""

    machines: tuple[MachineRequest, ...] = Field(
        default=(),
        max_length=50,
        strict=False,  # a stored ledger arrives with a list, after its migration
        description="machine types that may be rented; empty: rent nothing",
        json_schema_extra={"allowed": "a list of entries with `provider`, and with `gpu`, `gpus`, `spot`, `disk_gb`, "
                           "`max_dollars_per_hour`, `max_nodes`, `min_cores_per_gpu` as needed"},
    )  # fmt: skip
    max_nodes: int = Field(default=8, ge=0, le=1000, description="maximum number of rented machines at the same time")
    max_dollars_per_hour: float = Field(
        default=5, ge=0, le=100_000, description="maximum combined price of all rented machines, without traffic"
    )
    budget_dollars: float = Field(
        default=0,
        ge=0,
        le=1e8,
        description=(
            "total budget for rented machines and their traffic; they are released when it is spent. 0: a dry run "
            "that only shows what would be rented"
        ),
    )

    @property
    def mentioned(self) -> dict[str, Any]:
        """The values of the plan that were given explicitly, by field."""
        return {name: getattr(self, name) for name in RentalPlan.model_fields if name in self.model_fields_set}


class RentalSettings(RentalPlan):
    """Machines that the cluster rents when it has work for them."""

    follow_gains: bool = Field(
        default=True,
        description=(
            "start with two machines, add more only after measured gains in strength, and end renting when the gains "
            "stop or learning is broken; false: rent the whole plan until the budget is spent"
        ),
    )
    source: str | None = Field(
        default=None,
        max_length=1000,
        description="URL of a tar archive of RingRift, which the machines install; null: the node serves its own",
        json_schema_extra={"allowed": "a URL or null"},
    )
    image: str = Field(
        default=DEFAULT_IMAGE,
        min_length=1,
        max_length=500,
        description="container image for rented machines; at Vast.ai, any other than the default starts in SSH mode",
        json_schema_extra={"allowed": "the name of a container image"},
    )
    idle_minutes: float = Field(
        default=15, gt=0, le=10_000, description="how long a rented machine may be idle before it is released"
    )
    start_minutes: float = Field(
        default=20, gt=0, le=1000, description="time allowed for a rented machine to start and join the cluster"
    )
    trial_minutes: float = Field(
        default=60,
        gt=0,
        le=10_000,
        description="time allowed for each step that the first two machines must pass, such as a training run",
    )
    drain_minutes: float = Field(
        default=10, ge=0, le=1000, description="time allowed for a machine to finish its jobs and have its files copied"
    )
    lost_minutes: int = Field(
        default=30,
        ge=1,
        le=100_000,
        description="how long a rented machine runs on without a renewal from the renting node before it shuts down",
    )
    check_seconds: float = Field(
        default=120, ge=1, le=DAY_S, description="how often to check whether more machines should be rented"
    )
    nodes_per_check: int = Field(default=1000, ge=1, le=1000, description="maximum number of machines rented per check")
    lag_seconds: float = Field(
        default=300,
        ge=1,
        le=DAY_S,
        description=(
            "how long a newly rented machine may take to appear in its provider's list; also how long renting "
            "pauses when another node takes it over"
        ),
    )
    proof_seconds: float = Field(
        default=60,
        ge=1,
        le=DAY_S,
        description="minimum time between the two provider listings that confirm a machine is gone",
    )
    vast_url: str = Field(
        default="https://console.vast.ai", description="URL of the Vast.ai API", json_schema_extra={"allowed": "a URL"}
    )
    runpod_url: str = Field(
        default="https://api.runpod.io/v2", description="URL of the Runpod API", json_schema_extra={"allowed": "a URL"}
    )

    @property
    def provider_urls(self) -> dict[str, str]:
        """The URL of each provider's API."""
        return {"vast": self.vast_url, "runpod": self.runpod_url}

    @property
    def plan(self) -> RentalPlan:
        """Which machines, and for how much money."""
        return RentalPlan(**self.mentioned)
