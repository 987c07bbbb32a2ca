"""Offers that could not run a node are never rented."""

from dataclasses import asdict, replace

import pytest

from managers.rental.provider import OfferHardware, OfferSearchCriteria, meets_requirements
from tests.unit.managers.rental.ledger_records import build_offer

FOUR_GPUS = OfferSearchCriteria(gpus=4, disk_gb=50, cores_min=16, mapped_ports_min=3)
SMALLEST = OfferHardware(
    compute_capability=7.5,
    gpu_memory_gb=7.5,
    memory_gb=32,
    disk_gb=50,
    download_mbit=100,
    upload_mbit=100,
    reliability=0.9,
    mapped_ports=3,
)


@pytest.mark.parametrize(("name", "minimum"), asdict(SMALLEST).items())
def test_each_minimum_applies_if_the_provider_states_the_value(name, minimum):
    def accepts(value):
        return meets_requirements(build_offer(hardware=replace(SMALLEST, **{name: value})), FOUR_GPUS)

    assert accepts(minimum)
    assert accepts(None)
    assert not accepts(minimum - 0.1)


def test_an_offer_with_too_few_cores_is_refused():
    assert not meets_requirements(replace(build_offer(), cores=15), FOUR_GPUS)


@pytest.mark.parametrize(("memory_gb", "is_accepted"), [(2, True), (1.9, False)])
def test_a_machine_without_gpus_needs_only_some_memory(memory_gb, is_accepted):
    hardware = OfferHardware(compute_capability=0, gpu_memory_gb=0, memory_gb=memory_gb)
    assert meets_requirements(build_offer(hardware=hardware), OfferSearchCriteria(gpus=0)) is is_accepted
