"""Builds the environment variables of a job's processes; pure."""

from collections.abc import Mapping

from managers.jobs.local.process_group import JOB_MARK_VAR
from managers.runtime.child_processes import THREAD_VARS
from managers.state.ports import LaunchRequest
from ringrift_core.config.environment import SPARE_CORES, without_secrets

DEVICES_VAR = "CUDA_VISIBLE_DEVICES"
DEVICE_ORDER_VAR = "CUDA_DEVICE_ORDER"  # CUDA numbers devices by speed by default, but NVML in the order of the bus
MULTITHREADED_KINDS = frozenset({"training"})  # the kinds that use all their cores in one process


def build_job_environment(inherited: Mapping[str, str], request: LaunchRequest, mark: str) -> dict[str, str]:
    """Return the inherited variables without secrets, with the threads and the GPUs that the job was granted."""
    environment = without_secrets(inherited)
    threads = request.cores if request.kind in MULTITHREADED_KINDS else 1
    job_variables = {DEVICES_VAR: request.gpu or "", DEVICE_ORDER_VAR: "PCI_BUS_ID", JOB_MARK_VAR: mark}
    if request.spare_cores > 1:
        job_variables[SPARE_CORES] = str(request.spare_cores)
    return environment | dict.fromkeys(THREAD_VARS, str(threads)) | job_variables
