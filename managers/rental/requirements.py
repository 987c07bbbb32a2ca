"""The hardware that a rented machine must have. Pure."""

from managers.rental.provider import MachineOffer, OfferSearch

COMPUTE_CAPABILITY_MIN = 7.5  # Turing: the CUDA 13 builds of PyTorch in constraints.txt have no code for older GPUs
GPU_MEMORY_GB_MIN = 7.5  # an 8 GB model, of which the driver reserves a part; each process has its own CUDA context
MEMORY_GB_PER_GPU = 8  # the node and four processes that use CUDA (managers/deciders/scheduling/job_resources.py)
MEMORY_GB_MIN = 2
LINK_MBIT_MIN = 100.0  # each way: PyTorch is installed in about five minutes, and a net is passed on in seconds


def required_memory_gb(gpus: int) -> int:
    """The host memory for a machine with this many GPUs."""
    return max(MEMORY_GB_MIN, MEMORY_GB_PER_GPU * gpus)


def meets_requirements(offer: MachineOffer, search: OfferSearch) -> bool:
    """Whether an offer meets the requirements, as far as its provider describes it."""
    hardware = offer.hardware
    minimums = (
        (hardware.compute_capability, COMPUTE_CAPABILITY_MIN if search.gpus else 0),
        (hardware.gpu_memory_gb, GPU_MEMORY_GB_MIN if search.gpus else 0),
        (hardware.memory_gb, required_memory_gb(search.gpus)),
        (hardware.disk_gb, search.disk_gb),
        (hardware.download_mbit, LINK_MBIT_MIN),
        (hardware.upload_mbit, LINK_MBIT_MIN),
    )
    return all(value is None or value >= minimum for value, minimum in minimums)
