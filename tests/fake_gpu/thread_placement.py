"""Simulated GPUs cannot run CUDA kernels, so their selfplay searches on the cores."""

from ringrift_core.selfplay.slots import placement


def search_on_cores() -> None:
    """Have this process choose the cores at once, without the warning of a GPU whose kernels fail."""

    def choose_runner(key, evaluators, settings, resources):
        return placement.create_thread_runner(key, evaluators[0], settings, resources)

    placement.choose_runner = choose_runner
